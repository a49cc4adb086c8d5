package cold

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
)

// The last-use file is specified in FORMAT.md.
const (
	lastUseFile    = "lastuse"
	lastUseMagic   = "RMLU"
	lastUseVersion = 1
	lastUseHeader  = 16
)

var errBadLastUse = errors.New("the last-use file is corrupt or has an unknown version")

// savedUse is the content of the last-use file.
type savedUse struct {
	at    time.Time
	clock time.Duration
	history
}

func (s *savedUse) encode() []byte {
	le := binary.LittleEndian
	b := make([]byte, lastUseHeader)
	put := func(words ...uint64) {
		for _, w := range words {
			b = le.AppendUint64(b, w)
		}
	}
	putSet := func(set blobSet) {
		put(uint64(len(set)))
		for _, page := range slices.Sorted(maps.Keys(set)) {
			blobs := set[page]
			put(page)
			put(blobs[:]...)
		}
	}
	put(uint64(s.at.UnixNano()), uint64(s.clock))
	putSet(s.current)
	for _, p := range s.periods {
		put(uint64(p.end), uint64(p.written.Epoch), uint64(p.written.Seq))
		putSet(p.read)
	}
	copy(b, lastUseMagic)
	le.PutUint32(b[4:], lastUseVersion)
	le.PutUint32(b[8:], uint32(len(b)-lastUseHeader))
	le.PutUint32(b[12:], record.Checksum(b[lastUseHeader:]))
	return b
}

func decodeSavedUse(b []byte) (s savedUse, _ error) {
	le := binary.LittleEndian
	if len(b) < lastUseHeader || string(b[:4]) != lastUseMagic || le.Uint32(b[4:]) != lastUseVersion ||
		int(le.Uint32(b[8:])) != len(b)-lastUseHeader || le.Uint32(b[12:]) != record.Checksum(b[lastUseHeader:]) {
		return s, errBadLastUse
	}
	b, short := b[lastUseHeader:], false
	next := func() (word uint64) {
		if short = short || len(b) < 8; !short {
			word, b = le.Uint64(b), b[8:]
		}
		return word
	}
	nextSet := func() blobSet {
		set := blobSet{}
		for n := next(); n > 0 && !short; n-- {
			page := next()
			set[page] = meta.Bitmap{next(), next(), next(), next()}
		}
		return set
	}
	s.at, s.clock, s.current = time.Unix(0, int64(next())), time.Duration(next()), nextSet()
	for len(b) > 0 && !short {
		s.periods = append(s.periods,
			period{time.Duration(next()), meta.Change{Epoch: record.Epoch(next()), Seq: record.Seq(next())}, nextSet()})
	}
	if short {
		return savedUse{}, errBadLastUse
	}
	return s, nil
}

// loadLastUse starts recording uses, with the history in the last-use file. Without a valid file,
// all data counts as used now.
func (t *Tier) loadLastUse(after time.Duration) {
	saved, err := t.readLastUse()
	if err != nil {
		saved = savedUse{at: time.Now(), current: blobSet{}}
		if !errors.Is(err, fs.ErrNotExist) {
			t.cfg.Logger.Warn("cannot load last-use times; evictAfter counts from now", "err", err)
		}
	}
	t.lastUse.resume(saved.history, saved.clock, time.Since(saved.at), after)
}

func (t *Tier) readLastUse() (savedUse, error) {
	f, err := t.cfg.FS.Open(t.cfg.FS.PathJoin(t.cfg.Dir, lastUseFile))
	if err != nil {
		return savedUse{}, err
	}
	b, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return savedUse{}, err
	}
	return decodeSavedUse(b)
}

// saveLastUse replaces the last-use file. It does not sync, because losing the file only delays
// eviction.
func (t *Tier) saveLastUse() error {
	u := &t.lastUse
	u.mu.Lock()
	b := (&savedUse{time.Now(), time.Since(u.zero), u.history}).encode()
	u.mu.Unlock()
	path := t.cfg.FS.PathJoin(t.cfg.Dir, lastUseFile)
	f, err := t.cfg.FS.Create(path+".tmp", disk.Category)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, t.cfg.FS.Remove(path+".tmp"))
	}
	return t.cfg.FS.Rename(path+".tmp", path)
}
