// Package readme runs the single-machine commands from README.md in a clone of this repository. Its
// test has the build tag "readme", so that `make check` runs it and `make test` does not.
package readme
