package cachefs

import (
	"bytes"
	"context"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/telemetry"
)

// watchedState calls a function after each read from the store, and records the calls of Wait.
type watchedState struct {
	*slowLog
	afterRead func()
	awaited   record.Seq
}

func (s *watchedState) Get(key []byte) ([]byte, bool, error) {
	defer s.afterRead()
	return s.slowLog.Get(key)
}

func (s *watchedState) Read(e store.Extent, dst []byte) error {
	defer s.afterRead()
	return s.slowLog.Read(e, dst)
}

func (s *watchedState) Wait(_ context.Context, seq record.Seq) (telemetry.SpanRef, error) {
	s.awaited = seq
	return telemetry.SpanRef{}, nil
}

// uncachedFile returns a file of two chunks that is only in the store.
func uncachedFile(t *testing.T) (*FS, *watchedState, meta.Ino) {
	fs, log := openSlow(t, true)
	ino := mustCreate(t, fs, meta.Root, "f", syscall.S_IFREG)
	for chunk := range uint64(2) {
		mustWrite(t, fs, ino, chunk*record.ChunkSize, sevens(2*record.BlockSize))
	}
	log.apply(len(log.pending))
	state := &watchedState{slowLog: log, afterRead: func() {}}
	fs.lock()
	defer fs.unlock()
	fs.cfg.State, fs.cfg.Log, fs.view.state, fs.view.cache = state, state, state, newMetaCache()
	return fs, state, ino
}

func mustWrite(t *testing.T, fs *FS, ino meta.Ino, off uint64, data []byte) {
	t.Helper()
	_, err := fs.Write(&Caller{}, ino, off, data, false)
	require.NoError(t, err)
}

func TestNoDiskReadUnderALock(t *testing.T) {
	errorOf := func(_ Attr, err error) error { return err }
	for name, operation := range map[string]func(*FS, meta.Ino) error{
		"partial write": func(fs *FS, ino meta.Ino) error { mustWrite(t, fs, ino, 4000, sevens(200)); return nil },
		"disk write":    func(fs *FS, ino meta.Ino) error { return fs.Device(ino).Write(nil, 512, sevens(512)) },
		"read":          func(fs *FS, ino meta.Ino) error { content(t, fs, ino); return nil },
		"lookup":        func(fs *FS, _ meta.Ino) error { return errorOf(fs.Lookup(meta.Root, "f")) },
		"unlink":        func(fs *FS, _ meta.Ino) error { return fs.Unlink(&Caller{}, meta.Root, "f") },
		"rename":        func(fs *FS, _ meta.Ino) error { return fs.Rename(&Caller{}, meta.Root, "f", meta.Root, "g", 0) },
		"create":        func(fs *FS, _ meta.Ino) error { mustCreate(t, fs, meta.Root, "g", syscall.S_IFREG); return nil },
	} {
		fs, state, ino := uncachedFile(t)
		fs.AddKernelRef(ino) // keeps the reaper away
		reads, unlocked := 0, 0
		state.afterRead = func() {
			if reads++; fs.changeMu.TryLock() {
				defer fs.changeMu.Unlock()
				if fs.mu.TryLock() {
					unlocked++
					fs.mu.Unlock()
				}
			}
		}
		require.NoError(t, operation(fs, ino), name)
		require.Positive(t, reads, name)
		require.Equal(t, reads, unlocked, name)
	}
}

// TestOutdatedLoadsAreDiscarded changes a file after each of the reads of a partial write.
func TestOutdatedLoadsAreDiscarded(t *testing.T) {
	for step := range 6 {
		fs, state, ino := uncachedFile(t)
		newer, untilChange := bytes.Repeat([]byte{9}, 3*record.BlockSize), step/2
		state.afterRead = func() {
			if untilChange--; untilChange == -1 {
				if mustWrite(t, fs, ino, record.ChunkSize, newer); step%2 == 0 {
					state.apply(len(state.pending))
				}
			}
		}
		mustWrite(t, fs, ino, record.ChunkSize, []byte("new"))
		require.Negative(t, untilChange)
		require.Equal(t, append([]byte("new"), newer[3:]...), content(t, fs, ino)[record.ChunkSize:], step)
	}
}

func TestReadsWaitOnlyForWhatTheyObserve(t *testing.T) {
	fs, state, ino := uncachedFile(t)
	other := mustCreate(t, fs, meta.Root, "other", syscall.S_IFREG)
	waitsForNewest := func() (read, stat bool) {
		require.NoError(t, fs.SyncRead(t.Context(), &Caller{}, ino, 0, 100))
		read = state.awaited == fs.seq
		require.NoError(t, fs.SyncAttr(t.Context(), &Caller{}, ino))
		return read, state.awaited == fs.seq
	}
	resize := func(size uint64) {
		_, err := fs.SetAttr(&Caller{}, ino, SetAttr{Size: &size})
		require.NoError(t, err)
	}
	for _, c := range []struct {
		name       string
		change     func()
		read, stat bool
	}{
		{"another file", func() { mustWrite(t, fs, other, 0, sevens(1)) }, false, false},
		{"another chunk", func() { mustWrite(t, fs, ino, record.ChunkSize, sevens(1)) }, false, true},
		{"the same chunk", func() { mustWrite(t, fs, ino, 0, sevens(1)) }, true, true},
		{"a hole", func() {
			require.NoError(t, fs.Fallocate(&Caller{}, ino, FallocPunchHole|FallocKeepSize, 0, record.ChunkSize))
		}, true, true},
		{"the size", func() { resize(1 << 24) }, true, true},
		{"inline data", func() { resize(0); mustWrite(t, fs, ino, 0, sevens(9)); mustWrite(t, fs, ino, 0, []byte{1}) }, true, true},
	} {
		c.change()
		read, stat := waitsForNewest()
		require.Equal(t, []bool{c.read, c.stat}, []bool{read, stat}, c.name)
	}
}

func TestOnlyStreamsAreReadAhead(t *testing.T) {
	var s streams
	var ahead []uint64
	for index := range uint64(20) {
		for _, at := range []uint64{index, index, 1000 + 100*index} { // a stream, and random reads of the same file
			for from, to := s.advance(chunkID{2, at}); from < to; from++ {
				ahead = append(ahead, from)
			}
		}
	}
	require.IsIncreasing(t, ahead)
	require.Len(t, ahead, 17+maxChunksAhead)
}
