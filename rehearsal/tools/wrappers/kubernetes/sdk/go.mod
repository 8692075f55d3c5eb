// Takes the place of the plugin's Go SDK, which is huge. Only its Helm and YAML components use it.
module github.com/pulumi/pulumi-kubernetes/sdk/v4

go 1.24
