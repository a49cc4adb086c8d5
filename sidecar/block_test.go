package sidecar

import (
	"encoding/json"
	"net"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/internal/fsgroup"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

func TestUnreadableDiskIsNotCorrupt(t *testing.T) {
	verdict := &block.Error{Reason: block.Damaged}
	require.True(t, block.Is(unlessUnreadable(verdict, 0), block.Damaged))
	require.True(t, block.Is(unlessUnreadable(verdict, 1), block.Failed))
	require.NoError(t, unlessUnreadable(nil, 1))
}

// serveDisk is a holder whose disk has the given usage until it is mounted. It sends each disk
// request to the channel.
func serveDisk(t *testing.T, usage block.Usage) (socket string, _ <-chan block.Request) {
	socket, requests := filepath.Join(t.TempDir(), "s"), make(chan block.Request, 1)
	l, err := net.Listen("unix", socket)
	require.NoError(t, err)
	done := make(chan struct{})
	t.Cleanup(func() { _ = l.Close(); <-done })
	go func() {
		defer close(done)
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			var r struct {
				Op   string
				Disk block.Request
			}
			if assert.NoError(t, json.NewDecoder(conn).Decode(&r)); r.Op == "disk" {
				usage.Bytes = 1
				requests <- r.Disk
			}
			assert.NoError(t, json.NewEncoder(conn).Encode(usage))
			assert.NoError(t, conn.Close())
		}
	}()
	return socket, requests
}

func TestFSGroupOfARemoteDisk(t *testing.T) {
	for name, c := range map[string]struct {
		state holder.State
		usage block.Usage
		want  uint32
	}{
		"first sidecar":            {holder.Fresh, block.Usage{}, 70},
		"restart before the mount": {holder.Ready, block.Usage{}, 70},
		"restart after the mount":  {holder.Ready, block.Usage{Bytes: 1}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s, v, _ := newTestNode(t).pair()
			socket, requests := serveDisk(t, c.usage)
			s.cfg.Holder, s.cfg.FSGroup, s.cfg.FSGroupPolicy = "unix:"+socket, 70, fsgroup.Always
			v.spec.FSType, v.client, v.hosted = "ext4", &holder.Client{State: c.state}, nil
			requested := func() uint32 {
				require.NoError(t, v.requestDiskOp(t.Context(), block.Request{Op: block.Mount}))
				return (<-requests).FSGroup
			}
			require.Equal(t, c.want, requested())
			require.Equal(t, c.want, requested(), "a retry after a failed walk")
			v.markFSGroupApplied()
			require.Zero(t, requested())
		})
	}
}
