package main

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/dev"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/webhook/spec"
)

// restoreCacheBytes bounds the metadata cache of a restore. The store's default is sized for a sidecar.
const restoreCacheBytes = 128 << 20

// restoring is what the command was asked for.
type restoring struct {
	origin
	to    string
	lazy  bool
	at    string
	hasAt bool // an empty --at must not pass for none

	abort, acceptDataLoss bool
	loss                  *restore.DataLossError // set if the volume was created with data loss
}

func restoreCommand() *cobra.Command {
	var r restoring
	cmd := &cobra.Command{
		Use:   "restore VOLUME[@N] --to NEW",
		Short: "Make a new volume of a snapshot in the bucket",
		Long: `Make a new volume of a snapshot in the bucket; without @N, or with @latest, of the newest state there.

If the volume's class has ship, that is the end of its log, and --at takes any moment that remora snapshot
list shows.

The new volume has one copy and a key of its own. It is complete when the command ends: stop remora dev, and start it with a manifest whose
pod has a volume of that name, <volume>-<pod>. A volume that exists is never changed.

With --lazy it ends when the names and sizes of the files are here. The volume then fetches what programs
read, and the rest in the background: remora dev needs the same bucket until that is done.

With --key it works where nothing is known of the old volume: the bucket and the key are enough.

If a restore fails or is interrupted, the same command resumes it. Until then, remora dev refuses to
start a pod on that volume. --abort discards an unfinished restore.

If objects in the bucket are missing or corrupt, the command lists the affected files and byte
ranges and creates no volume. With --accept-data-loss it restores everything else: the lost ranges
read as zeros, the files get the suffix .remora-damaged, and the exit status is 3.`,
		Example: `  remora restore data-db-0@1 --to data-copy-0
  remora restore data-db-0 --at -10m --to data-copy-0
  remora restore data-db-0 --to data-db-0 --dir /tmp/other --key data-db-0.key --bucket https://HOST/BUCKET
  remora restore --abort --to data-copy-0`,
		Args: func(cmd *cobra.Command, args []string) error {
			if r.abort && len(args) == 0 {
				return nil
			}
			return oneSnapshot("data-db-0@1 --to data-copy-0")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			out := cmd.OutOrStdout()
			if r.abort {
				return r.runAbort(cmd.Context(), out)
			}
			r.hasAt = cmd.Flags().Changed("at")
			text, err := r.run(cmd.Context(), out, cmd.ErrOrStderr(), args[0])
			if err == nil {
				_, err = fmt.Fprintln(out, text)
			}
			if err == nil && r.loss != nil {
				err = r.reportLoss(out, r.loss)
			}
			if err != nil {
				return fmt.Errorf("restore %s: %w", args[0], err)
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&r.to, "to", "", "the `NAME` of the new volume: <volume>-<pod>, as data-copy-0")
	cmd.Flags().StringVar(&r.at, "at", "",
		"the `TIME` to restore: 2026-03-01T14:05:00Z, \"2026-03-01 15:05:00.123 CET\", "+
			"\"2026-03-01 14:05:00\" (local) or -10m (before now)")
	cmd.Flags().BoolVar(&r.lazy, "lazy", false, "leave the content in the bucket until the volume is mounted")
	cmd.Flags().BoolVar(&r.abort, "abort", false, "discard the unfinished restore to the volume named by --to")
	cmd.Flags().BoolVar(&r.acceptDataLoss, "accept-data-loss", false,
		"create the volume even if objects are missing or corrupt; exit with status 3 if data is lost")
	r.flags(cmd, "the `DIR` of remora dev where the new volume goes")
	return cmd
}

func (r *restoring) run(ctx context.Context, out, warnings io.Writer, from string) (string, error) {
	if r.lazy && r.acceptDataLoss {
		return "", errors.New("--accept-data-loss must read all content, and --lazy reads none: remove --lazy")
	}
	name, number, err := r.resolve(ctx, strings.TrimSuffix(from, "@"+spec.Latest))
	if err != nil {
		return "", err
	}
	if r.to == "" {
		return "", errors.New("--to is missing: the name of the new volume, for example --to data-copy-0")
	}
	if !volumeName.MatchString(r.to) {
		return "", fmt.Errorf("--to %q: want lower-case letters, digits and -, for example data-copy-0", r.to)
	}
	target, err := dev.Lookup(ctx, r.dir, r.to)
	if err != nil {
		return "", err
	}
	if target.Restoring {
		return "", fmt.Errorf("--to %s: a pod has begun to restore that volume for its annotation from; take "+
			"another name, or discard that restore with `%s`", r.to, dev.AbortCommand(r.dir, r.to))
	} else if target.UID != "" {
		return "", fmt.Errorf("--to %s: that volume exists, and is never replaced; take another name", r.to)
	}
	source, err := r.source(ctx, name)
	if err != nil {
		return "", err
	}
	s, err := r.find(ctx, source, number)
	if err != nil {
		return "", err
	}
	if err := checkKeyUnused(ctx, source.Bucket, target); err != nil {
		return "", fmt.Errorf("--to %s: %w", r.to, err)
	}
	if err := dev.CheckSize(ctx, r.dir, s.Class, s.Size); err != nil {
		return "", err
	}
	switch release, err := source.Hold(ctx, s.Number, r.to); {
	case err == nil:
		defer release()
	case errors.Is(err, catalogue.ErrNoSnapshot) || ctx.Err() != nil:
		return "", err
	case r.lazy:
		return "", fmt.Errorf("--lazy must pin the snapshot: %w; allow that, or restore without --lazy", err)
	default: // a bucket that is full, or may only be read, must still give the data back
		fmt.Fprintf(warnings, "warning: the snapshot is not pinned; do not delete it meanwhile: %v\n", err)
	}
	return r.create(ctx, out, name, s)
}

// create restores s to the new volume, and returns the line that reports it.
func (r *restoring) create(ctx context.Context, out io.Writer, name string, s *restore.Snapshot) (string, error) {
	resume, err := r.resumeCommand(ctx, name, s)
	if err != nil {
		return "", err
	}
	home, err := dev.HomeOf(r.dir, r.to)
	if err != nil {
		return "", err
	}
	running, err := home.BeginRestore(resume)
	if err != nil {
		return "", err
	}
	defer running.Close()
	fromLog := s.Records > 0 || r.hasAt
	o, err := r.found(ctx, s, &home, s.Source())
	if err != nil {
		return "", r.unfinished(ctx, out, err, resume)
	}
	content := mebibytes(s.Blocks * 4096)
	if r.lazy {
		content += " still in the bucket"
	}
	if fromLog {
		content = "with its log up to " + restore.FormatTime(s.Time) + ", " + content
	}
	return fmt.Sprintf("%s: %s@%d, %s; a pod that has it runs on %s", r.to, name, s.Number, content,
		o.Members[0].Node), running.Finish()
}

// checkKeyUnused refuses the key that an earlier volume of the name has left: it leads to that one's snapshots.
func checkKeyUnused(ctx context.Context, b *bucket.Bucket, target dev.Known) error {
	if target.Key == "" {
		return nil
	}
	keys, err := readKey(target.Key, target.Namespace)
	if err != nil {
		return err
	}
	if _, err = restore.ByKey(ctx, b, keys); errors.Is(err, catalogue.ErrNoSnapshot) {
		return nil
	} else if err != nil {
		return err
	}
	return fmt.Errorf("%s is the key of an earlier volume's snapshots: move it to a safe place and give it "+
		"with --key, or take another name", target.Key)
}

// found makes the volume: its key, its replica and, when both are durable, its object.
func (r *restoring) found(ctx context.Context, s *restore.Snapshot, home *dev.Home, source *catalogue.Client,
) (v1alpha1.Volume, error) {
	o, err := authority.New(home.Namespace, home.Name)
	if err != nil {
		return o, err
	}
	group, err := diskdir.ParseID(o.Group)
	if err != nil {
		return o, err
	}
	place := snapshot.Place{FS: disk.OS, Disks: home.Disks, Tenant: home.Namespace, Volume: o.Name, UID: o.UID, Group: group, Rand: rand.Reader,
		Logger: slog.New(slog.DiscardHandler), CacheBytes: restoreCacheBytes}
	if r.acceptDataLoss {
		place.AcceptDataLoss = func(loss *restore.DataLossError) { r.loss = loss }
	}
	if source.Keys != nil {
		if place.Keys, err = newKey(home); err != nil {
			return o, fmt.Errorf("key of the new volume: %w", err)
		}
	}
	if r.lazy {
		if place.Origin, err = r.originOf(s, o.UID, source.Keys != nil); err != nil {
			return o, err
		}
	}
	name, id, err := snapshot.Found(ctx, s, place)
	ctx = context.WithoutCancel(ctx) // Ctrl-C must not leave the replica or its pin without a volume
	if err == nil && r.lazy {
		err = source.PinForever(ctx, s.Number, o.UID, r.to)
	}
	if err != nil {
		return o, err
	}
	o.Class, o.Size, o.KeyID, o.Phase = s.Class, s.Size, place.Keys.ID(), v1alpha1.VolumeReady
	o.Epoch, o.Incarnation = uint64(s.Position.Epoch), uint32(s.Position.Incarnation)
	o.Members = []v1alpha1.Member{{Replica: id.String(), Node: home.Node, Disk: name, Role: v1alpha1.RoleVoter}}
	return home.Objects.Update(ctx, o)
}

// originOf is what a volume needs to read its snapshot later.
func (r *restoring) originOf(s *restore.Snapshot, pin string, sealed bool) (*pack.Origin, error) {
	o := &pack.Origin{Bucket: r.url, Volume: s.Volume(), Number: s.Number, Tenant: r.tenant, Pin: pin}
	if !sealed {
		return o, nil
	}
	text, err := os.ReadFile(r.keyFile)
	if err == nil {
		o.Key, err = seal.ParseKeyFile(text)
	}
	return o, err
}

// newKey draws the key of a volume and writes its file. One that is there belongs to a restore that did not end, and nothing else uses it.
func newKey(home *dev.Home) (*seal.Keys, error) {
	if keys, err := readKey(home.Key, home.Namespace); !errors.Is(err, fs.ErrNotExist) {
		return keys, err
	}
	key := make([]byte, seal.KeySize)
	_, _ = rand.Read(key) // it does not fail
	if err := writeSecret(home.Key, []byte(hex.EncodeToString(key)+"\n")); err != nil {
		return nil, err
	}
	return seal.New(key, home.Namespace)
}

// writeSecret makes a file that is whole, durable and for this user alone.
func writeSecret(path string, text []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".new-")
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return disk.SyncDir(disk.OS, filepath.Dir(path))
}
