// Command testreport verifies that a test run is complete.
//
//	testreport run FILE...          summarizes one run, given as the output of go test -json
//	testreport all FILE...          fails unless every test that -short deferred has passed in some run
//	testreport times FILE...        prints the wall and CPU time of every package
//	testreport durations FILE       records how long the tests of e2e/kube took, in a run with all subtests
//	testreport long packages        lists the packages of make test-long
//	testreport long blackbox        lists the packages that only make test-long runs
//	testreport long pattern [TURN]  prints the -run pattern that selects the long tests
//	testreport long rotated [TURN]  lists those of them that CI rotates
//
// A test that started but did not finish is a failure. With CI=true, so is a skipped test, unless
// package longtest deferred it: CI has root, FUSE and every tool that the tests need.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
)

func main() {
	if err := run(os.Stdout, os.Args[1:], os.Getenv("CI") == "true"); err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		os.Exit(1)
	}
}

func run(out io.Writer, args []string, strict bool) error {
	switch {
	case len(args) > 1 && args[0] == "run":
		results, err := readResults(args[1:])
		if err != nil {
			return err
		}
		results.summarize(out)
		return results.checkRun(strict)
	case len(args) > 1 && args[0] == "all":
		results, err := readResults(args[1:])
		if err != nil {
			return err
		}
		return results.checkAll(out)
	case len(args) == 2 && args[0] == "durations":
		results, err := readResults(args[1:])
		if err != nil {
			return err
		}
		return results.updateDurations(".")
	case len(args) > 1 && args[0] == "times":
		results, err := readResults(args[1:])
		if err != nil {
			return err
		}
		writeUsage(out, results.packages, len(results.packages))
		return nil
	case (len(args) == 2 || len(args) == 3) && args[0] == "long":
		return printLong(out, os.DirFS("."), args[1:])
	}
	return errUsage
}

var errUsage = errors.New("usage: testreport run FILE... | all FILE... | times FILE... | durations FILE | " +
	"long packages | long blackbox | long pattern [TURN] | long rotated [TURN]")
