package replicationtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
)

// Notes is the log that a history writes while it runs. It survives the process, so that another
// process can check the disk afterwards and compare one run with many power cuts.
//
// Each note has a disk position, such as the amount of data written to the disk so far. A state may
// be on the disk from the position at which its operation began. It must be on the disk from the
// position that was observed after its fsync returned.
type Notes struct {
	notes []note
}

type note struct {
	At       int64      `json:"at"`
	Replica  diskdir.ID `json:"replica,omitempty"` // the machine's replica
	Epoch    uint64     `json:"epoch,omitempty"`   // highest epoch that the machine may have used
	Key      []byte     `json:"key,omitempty"`
	State    *string    `json:"state,omitempty"`    // an operation that leads to this state has begun
	Answered *int       `json:"answered,omitempty"` // the operation that leads to this state has completed
	Synced   *int       `json:"synced,omitempty"`   // this state is durable
	Found    *int       `json:"found,omitempty"`    // recovery found this state; later states are lost
}

// notebook is the destination of a history's notes.
type notebook struct {
	w        io.Writer
	position func() int64
}

func (b *notebook) write(t testing.TB, n note) {
	if b == nil {
		return
	}
	line, err := json.Marshal(n)
	require.NoError(t, err)
	_, err = b.w.Write(append(line, '\n')) // unbuffered, so that the note survives a process crash
	require.NoError(t, err)
}

func (b *notebook) at() int64 {
	if b == nil {
		return 0
	}
	return b.position()
}

// ReadNotes reads the notes of a history from a file. It ignores a partially written last note.
func ReadNotes(file string) (*Notes, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	n := &Notes{}
	for d := json.NewDecoder(f); ; {
		var next note
		err := d.Decode(&next)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return n, nil
		}
		if err != nil {
			return nil, fmt.Errorf("notes %s: %w", file, err)
		}
		n.notes = append(n.notes, next)
	}
}

// Started returns the position at which the first state became durable, or -1 if none did. Before
// that position, the volume may not exist.
func (n *Notes) Started() int64 {
	for _, x := range n.notes {
		if x.Synced != nil {
			return x.At
		}
	}
	return -1
}

// Recovered returns the position at which the volume was reopened if the history continued from a
// crash, and 0 otherwise.
func (n *Notes) Recovered() int64 {
	for _, x := range n.notes {
		if x.Found != nil {
			return x.At
		}
	}
	return 0
}

// Answered returns the state after the last completed operation. That state must survive a process
// crash.
func (n *Notes) Answered() (state int) {
	for _, x := range n.notes {
		if x.Answered != nil {
			state = *x.Answered
		}
	}
	return state
}

// Syncs counts the states that were acknowledged as durable.
func (n *Notes) Syncs() (k int) {
	for _, x := range n.notes {
		if x.Synced != nil {
			k++
		}
	}
	return k
}

// End is a position after all notes.
const End = math.MaxInt64

// History reconstructs the history as it was at a disk position. Call Recover to start its machine.
func (n *Notes) History(t testing.TB, rng *rand.Rand, at int64) *History {
	h := &History{Machine: &Machine{t: t, rng: rng, tuning: defaultTuning, ledger: newLedger(t)}, model: newModel()}
	for _, x := range n.notes {
		switch {
		case x.At > at:
		case x.Replica != 0:
			h.replica, h.key = x.Replica, x.Key
			h.epoch = max(h.epoch, record.Epoch(x.Epoch))
		case x.State != nil:
			h.states = append(h.states, *x.State)
		case x.Synced != nil:
			h.synced = *x.Synced
		case x.Found != nil:
			h.states = h.states[:*x.Found+1]
			h.synced = min(h.synced, *x.Found)
		}
	}
	return h
}

// NoteTo makes the history write notes to w. It first writes everything known so far at position
// from.
func (h *History) NoteTo(w io.Writer, position func() int64, from int64) {
	h.notes = &notebook{w, func() int64 { return from }}
	h.noteMachine(h.epoch)
	for _, s := range h.states {
		h.notes.write(h.t, note{At: from, State: &s})
	}
	h.noteSynced(h.synced)
	h.notes.position = position
}

// Recover starts the machine on what a crash left in the directory root of fs. If the history
// writes notes, their position must still be that of the crash.
func (h *History) Recover(fs disk.FS, root string) {
	h.noteMachine(h.epoch + 1)
	h.Move(fs, root)
}

// Expect declares a state as durable, so that Check rejects any older state.
func (h *History) Expect(state int) { h.synced = max(h.synced, state) }

// States returns the number of states and the index of the last durable state.
func (h *History) States() (n, synced int) { return len(h.states), h.synced }

// Sync waits until all completed operations are durable.
func (h *History) Sync() error { return h.vol.Sync(h.t.Context(), h.caller()) }

func (h *History) noteMachine(epoch record.Epoch) {
	h.notes.write(h.t, note{At: h.notes.at(), Replica: h.replica, Epoch: uint64(epoch), Key: h.key})
}

func (h *History) noteState(s string) {
	h.states = append(h.states, s)
	h.seen.begun.Store(int64(len(h.states) - 1))
	h.notes.write(h.t, note{At: h.notes.at(), State: &s})
}

// noteFound records that the reopened volume has the last state of the history and that any later
// states are lost.
func (h *History) noteFound() {
	last := len(h.states) - 1
	h.seen.begun.Store(int64(last))
	h.seen.answered.Store(int64(last))
	h.notes.write(h.t, note{At: h.notes.at(), Found: &last})
	h.noteSynced(last)
}

func (h *History) noteSynced(state int) {
	h.synced = state
	h.seen.durable.Store(int64(state))
	h.notes.write(h.t, note{At: h.notes.at(), Synced: &state})
}
