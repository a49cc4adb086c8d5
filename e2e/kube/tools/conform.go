package main

import (
	"errors"
	"fmt"

	"github.com/remora-storage/remora/e2e/conformance"
)

// conform runs the checks of package conformance in an empty directory. It needs root.
func conform(args []string) error {
	if len(args) != 1 {
		return errors.New("usage: conformance DIR")
	}
	report, err := conformance.Run(conformance.Options{Dir: args[0], FileSystem: conformance.FSRemora})
	fmt.Printf("%d expectations, %d explained\n", report.Expectations, report.Explained)
	for _, f := range report.Failures {
		err = errors.Join(err, errors.New(f.String()))
	}
	return err
}
