// Command testreport verifies that a test run is complete.
//
//	testreport run FILE        summarizes one run, given as the output of go test -json
//	testreport all FILE...     fails unless every test that -short deferred has passed in some run
//	testreport durations FILE  records how long the tests of e2e/kube took, in a run with all subtests
//	testreport long packages   lists the packages with tests that call longtest.Skip
//	testreport long pattern    prints the -run pattern that selects those tests
//
// A test that started but did not finish is a failure. With CI=true, so is a skipped test, unless
// package longtest deferred it: CI has root, FUSE and every tool that the tests need.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

func main() {
	if err := run(os.Stdout, os.Args[1:], os.Getenv("CI") == "true"); err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		os.Exit(1)
	}
}

func run(out io.Writer, args []string, strict bool) error {
	switch {
	case len(args) == 2 && args[0] == "run":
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
	case len(args) == 2 && args[0] == "long" && (args[1] == "packages" || args[1] == "pattern"):
		packages, tests, err := findLongTests(os.DirFS("."))
		if err != nil {
			return err
		}
		if args[1] == "packages" {
			_, err = fmt.Fprintln(out, strings.Join(packages, " "))
		} else {
			_, err = fmt.Fprintf(out, "^(%s)$\n", strings.Join(tests, "|"))
		}
		return err
	}
	return errors.New("usage: testreport run FILE | all FILE... | durations FILE | long packages | long pattern")
}
