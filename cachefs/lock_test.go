package cachefs

import (
	"bytes"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/telemetry"
)

// probedLog is a PublishingLog that calls probe at each step of an append.
type probedLog struct {
	Log
	probe func(step string)
}

func (l probedLog) AppendAndPublish(r *record.Record, span telemetry.SpanRef, publish func(queue func())) error {
	l.probe("journal")
	err := l.Append(r, span)
	if err == nil {
		publish(func() { l.probe("queue") })
		l.probe("send")
	}
	return err
}

// TestChangesBlockReadsOnlyToPublish checks FS.mu at each step of each kind of change. A change takes
// its timestamp between its metadata lookups.
func TestChangesBlockReadsOnlyToPublish(t *testing.T) {
	d, _ := newDevice(t, 1<<20)
	fs, block := d.fs, make([]byte, record.BlockSize)
	var readable map[string]bool
	probe := func(step string) {
		free := fs.mu.TryRLock()
		if free {
			fs.mu.RUnlock()
		}
		before, seen := readable[step]
		readable[step] = free && (before || !seen)
	}
	fs.cfg.Log = probedLog{fs.cfg.Log, probe}
	fs.cfg.Now = func() time.Time { probe("lookup"); return time.Now() }
	var file Attr
	c, regular, mode, size := &Caller{}, Node{Mode: syscall.S_IFREG | 0o644}, uint32(0o600), uint64(10)
	for _, change := range []struct {
		name string
		run  func() error
	}{
		{"device write", func() error { return d.Write(nil, 0, block) }},
		{"discard", func() error { return d.Discard(nil, 0, record.BlockSize) }},
		{"create", func() (err error) { file, err = fs.Create(c, meta.Root, "a", regular); return err }},
		{"tmpfile", func() error { _, err := fs.Tmpfile(c, meta.Root, regular); return err }},
		{"write", func() error { _, err := fs.Write(c, file.Ino, 0, block, false); return err }},
		{"fallocate", func() error { return fs.Fallocate(c, file.Ino, 0, 0, 2*record.BlockSize) }},
		{"copy a hole", func() error { _, err := fs.CopyRange(c, d.ino, 0, file.Ino, 0, record.BlockSize); return err }},
		{"truncate", func() error { _, err := fs.SetAttr(c, file.Ino, SetAttr{Size: &size}); return err }},
		{"chmod", func() error { _, err := fs.SetAttr(c, file.Ino, SetAttr{Mode: &mode}); return err }},
		{"setxattr", func() error { return fs.SetXattr(c, file.Ino, "user.a", nil, 0) }},
		{"removexattr", func() error { return fs.RemoveXattr(c, file.Ino, "user.a") }},
		{"link", func() error { _, err := fs.Link(c, file.Ino, meta.Root, "b"); return err }},
		{"unlink", func() error { return fs.Unlink(c, meta.Root, "a") }},
		{"rename", func() error { return fs.Rename(c, meta.Root, "b", meta.Root, "c", 0) }},
		{"unlink the last name", func() error { return fs.Unlink(c, meta.Root, "c") }},
		{"remove an orphan", func() error { return fs.removeOrphan(file.Ino) }},
	} {
		readable = map[string]bool{}
		require.NoError(t, change.run(), change.name)
		require.Equal(t, map[string]bool{"lookup": true, "journal": true, "queue": false, "send": true}, readable,
			change.name)
	}
}

// coldState is a sealCache whose first Locate has to load the seals, and calls load meanwhile.
type coldState struct {
	*slowLog
	load func()
}

func (s *coldState) SealsInMemory(record.BlobID, uint32, uint32) bool { return s.load == nil }

func (s *coldState) Locate(blob record.BlobID, first, count uint32) (store.Extent, error) {
	e, err := s.slowLog.Locate(blob, first, count)
	if load := s.load; load != nil {
		s.load = nil
		load()
	}
	return e, err
}

// TestWriteOvertakesAReadThatLoadsSeals overwrites two chunks while a read of both waits for the
// seals of the first. The write must not wait, and the read must return all of it.
func TestWriteOvertakesAReadThatLoadsSeals(t *testing.T) {
	fs, log := openSlow(t, true)
	file, err := fs.Create(&Caller{}, meta.Root, "file", Node{Mode: syscall.S_IFREG | 0o644})
	require.NoError(t, err)
	const off, size = record.ChunkSize - record.BlockSize, 2 * record.BlockSize
	write := func(value byte) {
		_, err := fs.Write(&Caller{}, file.Ino, off, bytes.Repeat([]byte{value}, size), false)
		require.NoError(t, err)
		log.apply(len(log.pending))
	}
	write(1)
	fs.cfg.State = &coldState{log, func() {
		require.True(t, fs.mu.TryLock(), "the read holds FS.mu while it waits for the disk")
		fs.mu.Unlock()
		write(2)
	}}
	got := make([]byte, size)
	_, err = fs.Read(&Caller{}, file.Ino, off, got)
	require.NoError(t, err)
	require.Equal(t, bytes.Repeat([]byte{2}, size), got)
}
