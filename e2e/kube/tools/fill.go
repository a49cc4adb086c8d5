package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// fill takes the arguments DIR MIB FILES. It creates FILES empty files below DIR, and one file with
// MIB mebibytes of random data.
func fill(args []string) error {
	var dir string
	var mib, files int
	if _, err := fmt.Sscan(strings.Join(args, " "), &dir, &mib, &files); err != nil {
		return fmt.Errorf("want DIR MIB FILES: %w", err)
	}
	const perDirectory = 1000
	for i := range files {
		subdir := filepath.Join(dir, strconv.Itoa(i/perDirectory))
		if i%perDirectory == 0 {
			if err := os.Mkdir(subdir, 0o700); err != nil {
				return err
			}
		}
		if err := syscall.Mknod(filepath.Join(subdir, strconv.Itoa(i)), syscall.S_IFREG|0o600, 0); err != nil {
			return err
		}
	}
	f, err := os.Create(filepath.Join(dir, "content"))
	if err != nil {
		return err
	}
	_, err = io.CopyBuffer(struct{ io.Writer }{f}, io.LimitReader(rand.Reader, int64(mib)<<20), make([]byte, 1<<20))
	return errors.Join(err, f.Sync(), f.Close())
}
