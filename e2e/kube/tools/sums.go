package main

import (
	"bufio"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// sums prints a checksum of each 4 KiB block in the files below some directories.
func sums(dirs []string) (err error) {
	out := bufio.NewWriter(os.Stdout)
	for _, dir := range dirs {
		err = errors.Join(err, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			content, err := os.ReadFile(path)
			for block := range slices.Chunk(content, 4096) {
				sum := fnv.New64a()
				_, _ = sum.Write(block) // never fails
				fmt.Fprintf(out, "%x\n", sum.Sum64())
			}
			if errors.Is(err, fs.ErrNotExist) { // the application has just deleted it
				return nil
			}
			return err
		}))
	}
	return errors.Join(err, out.Flush())
}
