package v2

import (
	"errors"

	"github.com/pulumi/pulumi/sdk/v3/go/pulumi"
)

func RegisterResource(*pulumi.Context, string, string, string, any, ...pulumi.ResourceOption) (pulumi.CustomResource, error) {
	return nil, errors.New("the rehearsal's build of this plugin has no Helm and YAML components")
}
