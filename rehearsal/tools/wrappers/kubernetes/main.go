// Pulumi's Kubernetes plugin. Its own main package embeds generated files that its module lacks.
package main

import (
	"github.com/pulumi/pulumi-kubernetes/provider/v4/pkg/provider"
	"github.com/pulumi/pulumi-kubernetes/provider/v4/pkg/version"
)

// The plugin reads the schema only for `pulumi import`.
const schema = `{"name": "kubernetes"}`

func main() {
	provider.Serve("kubernetes", version.Version, []byte(schema), nil)
}
