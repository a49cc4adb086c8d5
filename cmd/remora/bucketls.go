package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// bucketVolume is one row of `remora bucket ls`.
type bucketVolume struct {
	ID      pack.Volume `json:"id"`
	KeyID   string      `json:"keyID,omitempty"`
	Objects int         `json:"objects"`
	Bytes   int64       `json:"bytes"`
	// Unread is the reason why the catalog could not be read. The fields after it come from the
	// catalog.
	Unread    string    `json:"unread,omitempty"`
	Volume    string    `json:"volume,omitempty"`
	Snapshots int       `json:"snapshots"`
	Newest    time.Time `json:"newest,omitzero"`
}

func bucketLsCommand() *cobra.Command {
	var from sourceFlags
	var output string
	var files []string
	cmd := &cobra.Command{
		Use:   "ls",
		Short: "List the volumes in the bucket",
		Long: `List the volumes in the bucket and the space that each one uses.

The name and the snapshots of an encrypted volume are shown only if its key is in the dev directory
(--dir) or is passed with --key.`,
		Example: "  remora bucket ls\n  remora bucket ls --bucket https://HOST/BUCKET --key a.key --key b.key",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkOutput(output); err != nil {
				return err
			}
			volumes, err := from.volumes(cmd.Context(), files)
			if err != nil {
				return err
			}
			if output == "json" {
				return writeJSON(cmd.OutOrStdout(), map[string]any{"volumes": volumes})
			}
			return writeBucketVolumes(cmd.OutOrStdout(), volumes)
		},
	}
	from.bucketFlags(cmd, "dev directory `DIR` to read volume keys from")
	cmd.Flags().StringArrayVar(&files, "key", nil, "`FILE` that contains a volume key (repeatable)")
	cmd.Flags().StringVarP(&output, "output", "o", "text", outputUsage)
	return cmd
}

func (o *sourceFlags) volumes(ctx context.Context, keyFiles []string) ([]bucketVolume, error) {
	keys := map[string]*seal.Keys{}
	for i, file := range slices.Concat(keyFiles, dev.KeyFiles(o.dir)) {
		// Decrypting a catalog does not require the tenant's name.
		if k, err := dev.ReadKey(file, ""); err == nil {
			keys[k.ID()] = k
		} else if i < len(keyFiles) {
			return nil, fmt.Errorf("--key: %w", err)
		}
	}
	b, err := o.open(ctx)
	if err != nil {
		return nil, err
	}
	found := map[pack.Volume]bucketVolume{}
	err = b.List(ctx, pack.Volumes, func(object bucket.Object) {
		if id, ok := pack.VolumeOf(object.Key); ok {
			found[id] = bucketVolume{ID: id, Objects: found[id].Objects + 1, Bytes: found[id].Bytes + object.Size}
		}
	})
	if err != nil {
		return nil, err
	}
	volumes := slices.AppendSeq([]bucketVolume{}, maps.Values(found))
	for i := range volumes {
		if err := volumes[i].read(ctx, b, keys); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(volumes, func(a, b bucketVolume) int {
		return cmp.Or(cmp.Compare(a.Volume, b.Volume), cmp.Compare(a.ID, b.ID))
	})
	return volumes, nil
}

// read fills in v from the volume's catalog. An unreadable catalog is recorded in v.Unread instead
// of being returned as an error, so that the other volumes are still listed.
func (v *bucketVolume) read(ctx context.Context, b *bucket.Bucket, keys map[string]*seal.Keys) error {
	var c *pack.Catalogue
	content, _, err := b.GetAll(ctx, v.ID.Catalogue(), pack.MaxDocument)
	if err == nil {
		v.KeyID = pack.CatalogueKeyID(content)
		c, err = pack.OpenCatalogue(v.ID.Catalogue(), content, keys[v.KeyID])
	}
	switch {
	case errors.Is(err, bucket.ErrNotFound):
		v.Unread = "no catalogue"
	case errors.Is(err, pack.ErrWrongKey):
		v.Unread = "needs its key"
	case errors.Is(err, pack.ErrNewer):
		v.Unread = "needs a newer remora"
	case errors.Is(err, pack.ErrDamaged), errors.Is(err, bucket.ErrDamaged):
		v.Unread = "damaged catalogue"
	case err != nil:
		return err
	default:
		v.Volume = c.Volume
		for _, s := range c.Snapshots {
			if s.Phase == pack.Stored {
				v.Snapshots, v.Newest = v.Snapshots+1, s.Time
			}
		}
	}
	return nil
}

func writeBucketVolumes(w io.Writer, volumes []bucketVolume) error {
	if len(volumes) == 0 {
		_, err := fmt.Fprintln(w, "There are no volumes in the bucket under this URL's prefix.\n"+
			"To list the volumes of a cluster, end the URL with /tenant/NAMESPACE.")
		return err
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "VOLUME\tSNAPSHOTS\tNEWEST\tSIZE\tID\tKEY")
	for _, v := range volumes {
		name, snapshots, newest := displayName(v.Volume), strconv.Itoa(v.Snapshots), "-"
		if v.Unread != "" {
			name, snapshots = "("+v.Unread+")", "-"
		} else if v.Snapshots > 0 {
			newest = v.Newest.Local().Format(time.DateTime)
		}
		plain.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", name, snapshots, newest, mebibytes(v.Bytes), v.ID,
			cmp.Or(v.KeyID, "-"))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if slices.ContainsFunc(volumes, func(v bucketVolume) bool { return strings.HasSuffix(v.Unread, "catalogue") }) {
		fmt.Fprintln(w, "To rebuild a catalogue: remora bucket repair VOLUME")
	}
	return nil
}
