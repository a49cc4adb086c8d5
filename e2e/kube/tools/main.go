// Command tools provides the workloads that the pods of e2e/kube run.
package main

import (
	"fmt"
	"os"

	"github.com/remora-storage/remora/e2e/internal/sharedload"
)

func main() {
	commands := map[string]func([]string) error{"writer": writer, "wait": wait, "fill": fill, "lock": lock, "blocks": blocks,
		"share": sharedload.Main, "append": appendLocked, "conformance": conform, "sums": sums, "syncs": syncs, "tree": tree}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: tools writer DIR [-records N] | fill DIR MIB FILES | lock FILE [-hold] | blocks DIR ADDRESS | "+
			"share DIR ... | append FILE LINE | conformance DIR | sums DIR... | syncs FILE | tree DIR [-create] | wait")
		os.Exit(2)
	}
	if err := commands[os.Args[1]](os.Args[2:]); err != nil {
		fmt.Println("FAILED:", err)
		os.Exit(1)
	}
}
