// buildx with its remote driver alone: the one for Kubernetes is a third of what is to be compiled.
package main

import (
	"fmt"
	"os"

	"github.com/docker/buildx/commands"
	_ "github.com/docker/buildx/driver/remote"
	"github.com/docker/cli/cli/command"
	"github.com/moby/buildkit/solver/errdefs"
	_ "github.com/moby/buildkit/util/grpcutil/encoding/proto"
)

func main() {
	cli, err := command.NewDockerCli()
	if err == nil {
		err = commands.NewRootCmd("buildx", false, cli).Execute()
	}
	if err != nil {
		for _, source := range errdefs.Sources(err) { // the lines of the Dockerfile
			source.Print(os.Stderr)
		}
		fmt.Fprintln(os.Stderr, "ERROR:", err)
		os.Exit(1)
	}
}
