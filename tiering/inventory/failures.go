package inventory

import (
	"errors"
	"fmt"
)

// maxFailures is how many errors an operation on many groups or volumes reports.
const maxFailures = 10

// failures collects the errors of such an operation. A tenant chooses how many there are.
type failures struct {
	first   []error
	omitted int
}

func (f *failures) add(err error) {
	if len(f.first) < maxFailures {
		f.first = append(f.first, err)
	} else {
		f.omitted++
	}
}

// err returns the errors as one, or nil if there are none.
func (f *failures) err() error {
	if f.omitted == 0 {
		return errors.Join(f.first...)
	}
	return fmt.Errorf("%w\nand %d more errors", errors.Join(f.first...), f.omitted)
}
