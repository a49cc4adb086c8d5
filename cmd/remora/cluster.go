package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"
)

// clusterProgram is the binary that implements `remora webhook`, `node`, `controller` and `hold`.
// It is installed next to this binary.
const clusterProgram = "remora-cluster"

func webhookCommand() *cobra.Command {
	return clusterCommand("webhook", "Run the admission webhook, which injects sidecars into pods")
}

func nodeCommand() *cobra.Command {
	return clusterCommand("node", "Run the CSI node plugin, which mounts volumes for a node's pods")
}

func controllerCommand() *cobra.Command {
	return clusterCommand("controller", "Run the controller, which places replicas and moves pods off lost nodes")
}

func holdCommand() *cobra.Command {
	return clusterCommand("hold", "Create and hold the mounts of one pod in privileged mode")
}

// clusterCommand returns a command that replaces this process with clusterProgram.
func clusterCommand(name, short string) *cobra.Command {
	return &cobra.Command{
		// remora-cluster parses all flags, including --help.
		Use: name, Short: short, DisableFlagParsing: true,
		RunE: func(_ *cobra.Command, args []string) error {
			return execCluster(append([]string{name}, args...))
		},
	}
}

// execCluster replaces this process with clusterProgram. It returns only on failure.
func execCluster(args []string) error {
	path, err := findCluster()
	if err != nil {
		return err
	}
	return fmt.Errorf("%s: %w", path, syscall.Exec(path, append([]string{"remora"}, args...), os.Environ()))
}

func findCluster() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	beside := filepath.Join(filepath.Dir(self), clusterProgram)
	if _, err := os.Stat(beside); err == nil {
		return beside, nil
	}
	path, err := exec.LookPath(clusterProgram)
	if errors.Is(err, exec.ErrNotFound) {
		return "", fmt.Errorf("the binary %s was not found next to %s or in PATH; install both binaries from "+
			"the same version (`make build` builds both; `go install` needs each by name)", clusterProgram, self)
	}
	return path, err
}
