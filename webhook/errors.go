package webhook

import (
	"fmt"
	"strings"

	"github.com/remora-storage/remora/webhook/spec"
)

// Error is one problem in one document of the input.
type Error struct {
	// File is the name that the caller supplied. Document counts from 1. Line is the line on which
	// the document's content begins.
	File     string
	Document int
	Line     int
	// Object is KIND/NAME, prefixed with the position for an item of a List. It is empty if the
	// document is not an object.
	Object  string
	Problem spec.Problem
}

// Error returns the location and the problem on one line.
func (e Error) Error() string {
	where := fmt.Sprintf("%s: document %d (line %d): ", e.File, e.Document, e.Line)
	if e.Object != "" {
		where += e.Object + ": "
	}
	return where + e.Problem.String()
}

// Errors lists all problems of an input, in input order.
type Errors []Error

// Error returns one line per problem.
func (es Errors) Error() string {
	return strings.Join(spec.Lines(es), "\n")
}
