package replicationtest

import (
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
)

// History runs the same random operations on a Machine and on a model file system.
type History struct {
	*Machine
	model  *model
	ids    int
	states []string // description of the model after each operation
	synced int      // index of the last state that is known to be durable

	syncing      bool // the last step was an fsync
	acknowledged bool // the last step was an fsync that succeeded
	planning     bool // operations run only on the model; see TryStep
	devices      bool // see Crashes.Devices
	notes        *notebook
	frozen       *frozenStates // see Crashes.Snapshots; may be nil

	// seen holds the indexes of the latest states whose operation has begun, has completed and is
	// durable. It is read by goroutines that take disk images while steps run.
	seen struct{ begun, answered, durable atomic.Int64 }
}

// NewHistory creates a history with an empty volume on a new node in the directory root of fs.
func NewHistory(t testing.TB, rng *rand.Rand, fs disk.FS, root string) *History {
	return newHistory(t, rng, fs, root, defaultTuning)
}

func newHistory(t testing.TB, rng *rand.Rand, fs disk.FS, root string, tuning Tuning) *History {
	h := &History{Machine: newMachine(t, rng, fs, root, tuning), model: newModel()}
	h.states = []string{h.model.String()}
	return h
}

// NewMemHistory is like NewHistory, but uses an in-memory disk that can be crashed.
func NewMemHistory(t testing.TB, rng *rand.Rand) *History {
	return NewHistory(t, rng, NewDisk(t, 1), "node")
}

// Step runs one random operation on the volume and the model, and compares the results.
func (h *History) Step() {
	h.step()
	h.states = append(h.states, h.model.String())
	if h.acknowledged {
		h.synced = len(h.states) - 1
	}
}

func (h *History) step() {
	h.acknowledged = false
	if h.continueStream() {
		return
	}
	switch n := h.rng.IntN(100); {
	case n < 15:
		h.create(syscall.S_IFREG | 0o640)
	case n < 20:
		h.create(syscall.S_IFDIR | 0o750)
	case n < 22:
		h.create(syscall.S_IFLNK | 0o777)
	case n < 23:
		h.create(syscall.S_IFIFO | 0o600)
	case n < 26:
		h.beginStream()
	case n < 55:
		h.write()
	case n < 57:
		h.copyRange()
	case n < 58:
		h.zero()
	case n < 59:
		h.chmod()
	case n < 60:
		h.acl()
	case n < 68:
		h.truncate()
	case n < 72:
		h.punch()
	case n < 80:
		h.remove()
	case n < 88:
		h.rename()
	case n < 91:
		h.link()
	case n < 94:
		h.xattr()
	default:
		h.sync()
	}
}

// CrashAndCheck crashes the in-memory disk, restarts the machine and checks the recovered volume.
func (h *History) CrashAndCheck() {
	cut := AnyCut(h.rng)
	h.Crash(cut)
	h.Check(!cut.Power())
}

// AnyCut picks a random crash type: a process crash or one of the kinds of power cut.
func AnyCut(rng *rand.Rand) faultfs.Cut {
	return pick(rng, []faultfs.Cut{faultfs.Killed, faultfs.LoseAll, faultfs.SomeSectors, faultfs.SomeBlocks})
}

// Check compares the reopened volume with the history, and continues the history from the recovered
// state. If all is set, as after a process crash, the volume must match the latest state.
// Otherwise, it must match a state that includes everything that fsync acknowledged.
func (h *History) Check(all bool) {
	got := DescribeFS(h.t, h.vol)
	if all {
		require.Equal(h.t, h.states[len(h.states)-1], got, "a process crash must not lose any completed operation")
	} else {
		h.findState(got)
	}
	h.noteFound()
}

// findState finds the history state that matches got and is not older than the last synced state,
// and truncates the history to that state.
func (h *History) findState(got string) {
	for i := len(h.states) - 1; i >= h.synced; i-- {
		if h.states[i] == got {
			if h.model.String() != got {
				h.rebuild()
				require.Equal(h.t, got, h.model.String())
			}
			h.states = append(h.states[:i:i], got)
			return
		}
	}
	require.Equal(h.t, h.states[h.synced], got, "the volume matches no state since the last fsync (%d to %d)",
		h.synced, len(h.states)-1)
}

// rebuild reloads the model from the volume after a crash has lost operations.
func (h *History) rebuild() {
	m := newModel()
	byIno := map[meta.Ino]*modelNode{}
	var walk func(path string, ino meta.Ino)
	walk = func(path string, ino meta.Ino) {
		for _, e := range list(h.t, h.vol, ino) {
			p := path + "/" + e.Name
			if n := byIno[e.Ino]; n != nil {
				m.nodes[p] = n
				continue
			}
			a, err := h.vol.Attr(e.Ino)
			require.NoError(h.t, err)
			n := &modelNode{mode: a.Mode, xattrs: map[string]string{}}
			byIno[e.Ino], m.nodes[p] = n, n
			switch a.Mode & syscall.S_IFMT {
			case syscall.S_IFREG:
				n.data, err = readAll(h.vol, e.Ino, a.Size)
				require.NoError(h.t, err)
			case syscall.S_IFLNK:
				b, err := h.vol.Readlink(e.Ino)
				require.NoError(h.t, err)
				n.target = string(b)
			case syscall.S_IFDIR:
				walk(p, e.Ino)
			}
			names, err := h.vol.ListXattr(e.Ino)
			require.NoError(h.t, err)
			for _, name := range names {
				v, err := h.vol.GetXattr(e.Ino, name)
				require.NoError(h.t, err)
				n.xattrs[name] = string(v)
			}
		}
	}
	walk("", meta.Root)
	h.model = m
}
