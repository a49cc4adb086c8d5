package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/dev"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// resolve is like parseSnapshot, but also accepts VOLUME@NAME and looks up the snapshot's number in
// the bucket.
func (o *sourceFlags) resolve(ctx context.Context, text string) (string, pack.Number, error) {
	volume, name, _ := strings.Cut(text, "@")
	if snapshot.CheckName(name) != nil || !volumeName.MatchString(volume) {
		return parseSnapshot(text)
	}
	if o.isWaiting(ctx, volume, name) {
		return "", 0, fmt.Errorf("the snapshot is not in the bucket yet; its files are in .snapshots/%s of the volume", name)
	}
	source, err := o.source(ctx, volume)
	if err != nil {
		return "", 0, err
	}
	c, err := source.Catalogue(ctx)
	if err != nil {
		return "", 0, err
	}
	s, err := snapshot.Named(c, name)
	return volume, s.Number, err
}

// waiting returns the snapshots that the volume's sidecar has not uploaded yet. It returns nil if
// the flags select a volume outside the dev directory.
func (o *sourceFlags) waiting(ctx context.Context, volume string) []dev.Snapshot {
	if o.bucket != "" || o.key != "" || o.id != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	// Ignore errors, because `remora dev` need not be running.
	all, _ := dev.Snapshots{Dir: o.dir, Volume: volume}.Waiting(ctx)
	return all
}

func (o *sourceFlags) isWaiting(ctx context.Context, volume, name string) bool {
	return slices.ContainsFunc(o.waiting(ctx, volume), func(s dev.Snapshot) bool { return s.Name == name })
}
