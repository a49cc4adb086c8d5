package dev

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/provision"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/site"
	"github.com/remora-storage/remora/volume"
)

// WriterIn returns the identity with which a dev directory updates the catalog of a volume. For a volume that
// it does not have, it acts as an administrator's tool.
func WriterIn(dir, namespace string, id pack.Volume) catalogue.Writer {
	all, _ := authority.Files{Dir: layout(dir).volumes(namespace)}.List(context.Background()) // the directory may not exist
	for _, o := range all {
		if o.UID == string(id) {
			return catalogue.Writer{Token: o.Group}
		}
	}
	return catalogue.Writer{AnySite: true}
}

// promoted is the identity that a promoted volume keeps or has been given.
type promoted struct {
	*pack.Site
	key []byte
}

// Promote makes a dev directory the active site of a volume that it does not have, and returns the state
// that it has restored. key is nil if the volume is not encrypted.
func Promote(ctx context.Context, dir, title string, source *catalogue.Client, key []byte, p *site.Promotion) (*restore.Snapshot, error) {
	target, err := NewRestoreTarget(ctx, dir, title)
	if err != nil {
		return nil, err
	} else if file := target.known.Key; file != "" {
		if have, err := ReadKey(file, target.known.Namespace); err != nil || have.ID() != source.Keys.ID() {
			return nil, errors.Join(fmt.Errorf("%s is the key of another volume; move it to a safe place", file), err)
		}
	}
	c, err := source.Catalogue(ctx)
	if err != nil {
		return nil, err
	}
	p.Replaces, target.promoted = cmp.Or(c.Site, &pack.Site{}).Token, &promoted{key: key}
	abs, _ := filepath.Abs(dir) // it only lets the same directory repeat a promotion at once
	source.Writer = catalogue.Writer{Token: volume.NewID(), Cluster: fmt.Sprintf("%.8x", sha256.Sum256([]byte(abs)))}
	for wait := time.Duration(0); target.promoted.Site == nil; {
		if !backoff.Sleep(ctx, wait) {
			return nil, ctx.Err()
		} else if target.promoted.Site, wait, err = p.Step(ctx, source); err != nil {
			return nil, err
		}
	}
	s, err := site.Start(ctx, source)
	if err != nil {
		return nil, err
	}
	target.SetSource(s, CommandLine("remora", "standby", "promote", title, "--force", "--dir", dir))
	return s, provision.Run(ctx, &provision.Backup{Snapshot: s, Name: title}, target)
}

// adopt gives a new volume the ID, the key and the token of a promoted one.
func (p *promoted) adopt(o *v1alpha1.Volume, id pack.Volume, keyFile string) error {
	o.UID, o.Group, o.Epoch, o.Incarnation, o.Size = string(id), p.Token, uint64(p.Epoch), uint32(p.Incarnation), p.Size
	if p.key == nil || fileExists(keyFile) {
		return nil
	}
	return WriteSecret(keyFile, []byte(hex.EncodeToString(p.key)+"\n"))
}
