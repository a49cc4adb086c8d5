package growth

import (
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// target presents another volume, whose files contain zeros, as a snapshot.
type target struct{ meteredState }

func (target) Seals(store.Want, func(uint32, *record.Seal)) error { return nil }
func (target) Plaintext(w store.Want) ([]byte, error)             { return make([]byte, w.Bytes()), nil }

// revertTo returns an operation that gives v the content of other. The bystander makes no changes.
func (v *volume) revertTo(other *volume) func() {
	other.settle()
	v.settle()
	return func() {
		v.bystander.Store(nil)
		v.stop()
		r, err := cachefs.NewReverter(v.beginEpoch())
		require.NoError(v.t, err)
		v.FS = r.FS()
		_, err = r.Revert(v.t.Context(), "id", target{meteredState{other.group.Store(), v}})
		require.NoError(v.t, err)
		v.restart()
		require.Equal(v.t, other.Used(), v.Used())
	}
}
