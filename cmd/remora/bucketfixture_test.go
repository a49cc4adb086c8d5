package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/ship"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

const backedVolume = "tenant.data-db-0"

// backups is a bucket fixture with every kind of object: named snapshots, a snapshot group, a
// shipped log with two base snapshots, and a wrapped key.
type backups struct {
	*bucketFixture
	shipper      *ship.Shipper
	private      recoverykey.Private
	pointsInTime []time.Time // one per log segment that has records
	files        int
}

func newBackups(t *testing.T) *backups {
	b := &backups{bucketFixture: newBucketFixture(t)}
	_, file, err := recoverykey.Generate()
	require.NoError(t, err)
	b.private, err = recoverykey.ParsePrivate(file)
	require.NoError(t, err)

	b.addFile(20 << 10)
	b.store("first", false)
	b.addFile(20 << 10)
	s := b.store("monday", false)
	listed := inventory.Volume{Name: "data-db-0", ID: b.cfg.Volume, KeyID: b.cfg.Keys.ID()}
	require.NoError(t, b.inventory().Register(t.Context(), listed, b.private.Public().String()))
	require.NoError(t, b.inventory().Add(t.Context(), inventory.Group{Name: "monday", Time: s.Time,
		Members: []inventory.Member{{Volume: listed.Name, ID: listed.ID, Time: s.Time, Number: s.Number}}}))

	g := b.history.Group()
	require.NoError(t, g.Still(t.Context(), func(s *store.Store) (err error) {
		b.shipper, err = ship.New(ship.Config{Catalogue: b.cfg.Catalogue(), Name: b.cfg.Name, Store: s.Exporter,
			Every: time.Hour, Settle: g.Settle, Now: time.Now, Rand: rand.Reader, Logger: b.cfg.Logger, BaseSegments: 3,
			Observe: func(ctx context.Context, _ string, work func(context.Context) error) error { return work(ctx) }})
		g.OnApplied(b.shipper.Take)
		return err
	}))
	b.ship()
	// Times before the first base snapshot cannot be restored.
	b.pointsInTime = nil
	for range 4 {
		b.ship()
	}
	// Ship an empty segment, as an idle volume does.
	require.NoError(t, b.shipper.Flush(t.Context()))
	require.Len(t, b.catalogue().Bases(), 2)
	return b
}

func (b *bucketFixture) catalogue() *pack.Catalogue {
	c, err := b.cfg.Catalogue().Catalogue(b.t.Context())
	require.NoError(b.t, err)
	return c
}

func (b *backups) inventory() *inventory.Client {
	return &inventory.Client{Bucket: b.cfg.Bucket, Tenant: "tenant",
		Key: func(context.Context, inventory.Volume, [][]byte) ([]byte, error) { return b.history.Key(), nil }}
}

func (b *backups) addFile(size int) {
	b.files++
	fs, data := b.history.Volume(), make([]byte, size)
	_, _ = rand.Read(data)
	a, err := fs.Create(&cachefs.Caller{}, meta.Root, fmt.Sprint(b.files), cachefs.Node{Mode: 0o100644})
	require.NoError(b.t, err)
	_, err = fs.Write(&cachefs.Caller{}, a.Ino, 0, data, false)
	require.NoError(b.t, errors.Join(err, b.history.Sync()))
}

func (b *bucketFixture) tryStore(cfg upload.Config) (pack.Snapshot, error) {
	return snapshot.Create(b.t.Context(), cfg, b.history.Group(), func(context.Context) error { return b.history.Sync() })
}

func (b *bucketFixture) store(name string, automatic bool) pack.Snapshot {
	cfg := b.cfg
	cfg.SnapshotName, cfg.Automatic = name, automatic
	s, err := b.tryStore(cfg)
	require.NoError(b.t, err)
	return s
}

// ship writes a file and ships a log segment. It also stores a base snapshot if the shipper needs
// one.
func (b *backups) ship() {
	b.addFile(8 << 10)
	b.pointsInTime = append(b.pointsInTime, time.Now())
	require.NoError(b.t, b.shipper.Flush(b.t.Context()))
	needsBase, err := b.shipper.Rebase(b.t.Context())
	if require.NoError(b.t, err); needsBase {
		b.store(fmt.Sprint("base", b.files), true)
		_, err = b.shipper.Rebase(b.t.Context())
		require.NoError(b.t, err)
	}
}

// restores tries every way to restore data from the bucket. It returns a digest for each way that
// works, keyed by a name for that way.
func (b *backups) restores(snapshots []pack.Snapshot) map[string]string {
	ctx, results := b.t.Context(), map[string]string{}
	try := func(name string, s *restore.Snapshot, err error) {
		if err == nil {
			if digest, err := b.digest(s); err == nil {
				results[name] = digest
			}
		}
	}
	if keys, err := inventory.Recover(ctx, b.cfg.Bucket, b.private); err == nil && len(keys) == 1 {
		results["key"] = string(keys[b.cfg.Volume].Key)
	}
	if source, n, err := b.inventory().FindGroup(ctx, "data-db-0", "monday"); err == nil {
		s, err := restore.Find(ctx, source, n)
		try("group", s, err)
	}
	o := &sourceFlags{dir: b.flags[1], bucket: b.flags[3], key: b.flags[5]}
	source, err := o.source(ctx, backedVolume)
	if err != nil {
		return results
	}
	source.Bucket = b.cfg.Bucket // read the same objects without HTTP
	for _, entry := range snapshots {
		if _, n, err := o.resolve(ctx, backedVolume+"@"+entry.Name); err == nil {
			s, err := restore.Find(ctx, source, n)
			try(entry.Name, s, err)
		}
	}
	for i, pointInTime := range b.pointsInTime {
		s, err := restore.At(ctx, source, pointInTime)
		try(fmt.Sprint("point in time ", i), s, err)
	}
	s, err := restore.Latest(ctx, source)
	try("latest", s, err)
	return results
}

// digest restores s into an in-memory store and returns a digest of the result.
func (b *bucketFixture) digest(s *restore.Snapshot) (_ string, err error) {
	ctx := b.t.Context()
	cfg := store.Config{FS: replicationtest.NewDisk(b.t, 1), Dir: "node", Rand: rand.Reader, Logger: b.cfg.Logger,
		MemTableBytes: 64 << 10}
	if cfg.Checkpoint, err = s.Install(ctx, cfg, 1); err != nil {
		return "", err
	}
	to, err := store.Open(cfg)
	require.NoError(b.t, err)
	defer to.Close()
	require.NoError(b.t, to.Reclaimer.Reclaim(1, false))
	if err := s.Fill(ctx, to, nil, func() error { _, err := to.Checkpoint(); return err }); err != nil {
		return "", err
	}
	// The scan excludes the log position, which depends on the base snapshot.
	var rows []string
	err = to.Scan([]byte{0}, []byte{0xf0}, func(key, _ []byte) error { rows = append(rows, string(key)); return nil })
	return fmt.Sprint(s.Position.Seq, to.Counts().ResidentBytes, bucket.Sum([]byte(strings.Join(rows, "")))), err
}

// save returns a function that resets the bucket to its current objects.
func (b *bucketFixture) save() (reset func()) {
	saved := map[string][]byte{}
	for _, key := range b.end.Keys() {
		saved[key] = b.end.Object(key)
	}
	return func() {
		for _, key := range b.end.Keys() {
			require.NoError(b.t, b.end.Delete(b.t.Context(), key))
		}
		for _, key := range slices.Sorted(maps.Keys(saved)) {
			b.replace(key, saved[key])
		}
	}
}

var advisedCommand = regexp.MustCompile("`remora ([^`]+)`")

// follow runs the commands that an error from `remora bucket verify` recommends.
func (b *backups) follow(advice error) {
	text := advice.Error()
	if strings.HasSuffix(text, "with remora bucket repair") {
		b.succeeds("bucket", "repair", backedVolume)
		return
	}
	commands := advisedCommand.FindAllStringSubmatch(text, -1)
	require.NotEmpty(b.t, commands, text)
	for _, command := range commands {
		switch args := strings.Fields(command[1]); {
		// `snapshot create` needs a running sidecar, so call what the sidecar would call.
		case args[1] == "create":
			cfg := b.cfg
			cfg.Full = slices.Contains(args, "--full")
			_, err := b.tryStore(cfg)
			require.NoError(b.t, err)
		// `snapshot group delete` reads keys from --dir, which this fixture does not have.
		case args[1] == "group":
			require.NoError(b.t, b.inventory().Delete(b.t.Context(), args[3]))
		case strings.Contains(text, "--recovery-key"):
			b.succeeds(append(args, "--recovery-key", b.private.Public().String())...)
		default:
			b.succeeds(args...)
		}
	}
}
