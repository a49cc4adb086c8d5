// Command build builds the named Kubernetes binaries unless they are cached, and prints their
// directory. With the single argument versitygw or jaeger, it builds that binary and prints its
// path.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
)

func main() {
	if len(os.Args) == 2 && binaries.Program(os.Args[1]) == binaries.VersityGW {
		program, err := binaries.Bucket(context.Background(), os.Stderr)
		end(program, err)
		return
	}
	if len(os.Args) == 2 && binaries.Program(os.Args[1]) == binaries.Jaeger {
		end(binaries.TraceStore(context.Background(), os.Stderr))
		return
	}
	var programs []binaries.Program
	for _, a := range os.Args[1:] {
		switch p := binaries.Program(a); p {
		case binaries.APIServer, binaries.Kube:
			programs = append(programs, p)
		default:
			fmt.Fprintf(os.Stderr, "build: unknown binary %q; allowed: %s and %s, or only %s, or only jaeger\n",
				a, binaries.APIServer, binaries.Kube, binaries.VersityGW)
			os.Exit(2)
		}
	}
	dir, err := binaries.Dir(context.Background(), os.Stderr, programs...)
	end(dir, err)
}

func end(path string, err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "build:", err)
		os.Exit(1)
	}
	fmt.Println(path)
}
