package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/tiering/inventory"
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

func (g *groupFlags) namespaceFlag(cmd *cobra.Command) {
	cmd.PersistentFlags().StringVarP(&g.namespace, "namespace", "n", "default", "`NAMESPACE` of the volumes")
}

// qualify applies --namespace to an argument that starts with the name of a volume.
func (g *groupFlags) qualify(text string) string {
	if g.namespace == "default" || text == "" {
		return text
	}
	return g.namespace + "." + strings.TrimPrefix(text, g.namespace+".")
}

// findGroup returns the snapshot group that an argument names, or nil if the argument refers to a
// volume. A volume takes precedence over a group of the same name, so that omitting @N by mistake
// cannot delete a group.
func (g *groupFlags) findGroup(ctx context.Context, text string) (*inventory.Group, error) {
	if g.key != "" || g.id != "" || !volumeName.MatchString(text) {
		return nil, nil
	}
	if known, err := dev.Lookup(ctx, g.dir, g.qualify(text)); err != nil || known.UID != "" || known.Key != "" {
		return nil, err
	}
	var inv *inventory.Inventory
	c, err := g.inventory(ctx)
	if err == nil {
		inv, err = c.Read(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("%s contains neither volume %s nor its key, and snapshot groups cannot be read: %w",
			g.dir, text, err)
	} else if found := inv.Group(text); found != nil {
		return found, nil
	}
	return nil, fmt.Errorf("%s contains neither volume %s nor its key, and namespace %s has no snapshot group of that "+
		"name; choose a group from remora snapshot list, or give VOLUME@NAME or VOLUME@N with the volume's --dir, "+
		"--key or --id", g.dir, text, g.namespace)
}
