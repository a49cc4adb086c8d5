// Command build builds the named binaries unless they are cached. For each, it prints the binary's
// path, or its directory if it is part of Kubernetes.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
)

func main() {
	for _, name := range os.Args[1:] {
		path, err := build(context.Background(), binaries.Program(name))
		if err != nil {
			fmt.Fprintln(os.Stderr, "build:", err)
			os.Exit(1)
		}
		fmt.Println(path)
	}
}

func build(ctx context.Context, p binaries.Program) (path string, err error) {
	switch p {
	case binaries.APIServer, binaries.Kube:
		return binaries.Dir(ctx, os.Stderr, p)
	case binaries.VersityGW:
		return binaries.Bucket(ctx, os.Stderr)
	case binaries.Jaeger:
		return binaries.TraceStore(ctx, os.Stderr)
	case binaries.SnapshotController:
		path, _, err = binaries.Snapshotter(ctx, os.Stderr)
		return path, err
	}
	return "", fmt.Errorf("unknown binary %q; allowed: %s, %s, %s, %s and %s", p,
		binaries.APIServer, binaries.Kube, binaries.VersityGW, binaries.Jaeger, binaries.SnapshotController)
}
