package remote

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// withSharedDisk runs a test with two pods and a disk of three bytes.
func withSharedDisk(t *testing.T, test func(t *testing.T, a, b *pod)) {
	withTwoPods(t, func(t *testing.T, a, b *pod, file meta.Ino) {
		require.NoError(t, a.do(Request{Op: OpWrite, Ino: file, Data: []byte("old")}).Err())
		a.w.owner().kill()
		a.w.disk = file
		a.w.takeOver()
		test(t, a, b)
	})
}

func (p *pod) disk() *Disk { return &Disk{m: NewMount(p.client.Load()), ino: p.w.disk} }

func (p *pod) readDisk() string {
	data := make([]byte, 3)
	_, err := p.disk().ReadFor(&cachefs.Caller{}, 0, data)
	require.NoError(p.w.t, err)
	return string(data)
}

func TestAResentRequestSparesAnotherClientsWrite(t *testing.T) {
	for name, change := range map[string]func(*Disk, *cachefs.Caller) error{
		"write":   func(d *Disk, c *cachefs.Caller) error { return d.WriteFor(c, 0, []byte("one")) },
		"discard": func(d *Disk, c *cachefs.Caller) error { return d.DiscardFor(c, 0, 3) },
	} {
		t.Run(name, func(t *testing.T) {
			withSharedDisk(t, func(t *testing.T, a, b *pod) {
				require.NoError(t, change(a.disk(), &cachefs.Caller{Unique: 100}))
				require.NotEqual(t, "old", b.readDisk())
				require.NoError(t, b.disk().WriteFor(&cachefs.Caller{Unique: 100}, 0, []byte("new")))
				a.w.owner().kill()
				a.w.takeOver()
				a.killSidecar()
				require.NoError(t, change(a.disk(), &cachefs.Caller{Unique: 100}))
				require.Equal(t, "new", b.readDisk())
			})
		})
	}
}

func TestAReplacedOwnerServesNoReadOfASharedDisk(t *testing.T) {
	withSharedDisk(t, func(t *testing.T, a, _ *pod) {
		require.Equal(t, "old", a.readDisk())
		a.w.takeOver()
		device := a.w.owner().server.cfg.Device
		require.NoError(t, device.Write(nil, 0, []byte("new")))
		require.NoError(t, device.Flush(t.Context(), nil))
		require.Equal(t, "new", a.readDisk())
	})
}
