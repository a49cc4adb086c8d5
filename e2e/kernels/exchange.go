package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
)

// The block volumes have one replica. An emulated CPU encrypts too slowly to replicate what mkfs
// writes within the peers' timeouts.
const exchangeManifest = singleClass + `
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  template:
    metadata:
      annotations:
        remora.dev/volumes: fuse,ext4,xfs
        fuse.remora.dev/size: 64Mi
        ext4.remora.dev/size: 64Mi
        ext4.remora.dev/mode: block
        ext4.remora.dev/class: single
        xfs.remora.dev/size: 300Mi
        xfs.remora.dev/mode: block
        xfs.remora.dev/fs: xfs
        xfs.remora.dev/class: single
    spec:
      containers:
      - name: app
        image: app
        volumeMounts: [{name: fuse, mountPath: /fuse}, {name: ext4, mountPath: /ext4}, {name: xfs, mountPath: /xfs}]
`

// exchange mounts the volumes on the shared disk, verifies the file that each previous VM wrote to
// them, and adds its own. The list of writers is outside the volumes, so that an empty volume fails.
func (d *dev) exchange() (string, error) {
	const listPath = sharedDisk + "/writers"
	list, err := os.ReadFile(listPath)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	if err := d.start(sharedDisk+"/dev", exchangeManifest); err != nil {
		return "", err
	}
	writers := strings.Fields(string(list))
	for _, name := range []string{"fuse", "ext4", "xfs"} {
		if err := verifyAndWrite(sharedDisk+"/dev/pods/db-0/"+name, writers); err != nil {
			return "", err
		}
	}
	detail := ": created"
	if len(writers) > 0 {
		detail = ": last written on " + writers[len(writers)-1]
	}
	return detail, errors.Join(d.stop(), os.WriteFile(listPath, fmt.Appendln(list, kernelRelease()), 0o600))
}

func verifyAndWrite(mount string, writers []string) error {
	for _, writer := range writers {
		path := filepath.Join(mount, writer)
		got, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if !bytes.Equal(got, contentOf(path)) {
			return fmt.Errorf("%s differs from what was written", path)
		}
	}
	path := filepath.Join(mount, kernelRelease())
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = f.Write(contentOf(path))
	return errors.Join(err, f.Sync(), f.Close())
}

// contentOf returns pseudorandom content that spans a whole chunk, a whole block and a partial block.
func contentOf(path string) []byte {
	b := make([]byte, 1<<20+5000)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(path))).Read(b) // never fails
	return b
}
