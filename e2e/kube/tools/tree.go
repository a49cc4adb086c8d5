package main

import (
	"errors"
	"fmt"

	"github.com/remora-storage/remora/internal/sampletree"
)

// tree describes a directory. With -create, it first fills the directory with a sample tree.
func tree(args []string) error {
	if len(args) == 0 {
		return errors.New("the directory is missing")
	}
	if len(args) == 2 && args[1] == "-create" {
		if err := sampletree.Create(args[0]); err != nil {
			return err
		}
	}
	text, err := sampletree.Describe(args[0])
	fmt.Print(text)
	return err
}
