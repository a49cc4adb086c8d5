package remote

import (
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// TestPipelineKeepsItsOrder starts appends without waiting for them, while owners are replaced and
// connections fail. The file must have each of them once, in that order.
func TestPipelineKeepsItsOrder(t *testing.T) {
	for seed := range longtest.Seeds(*seeds) {
		synctest.Test(t, func(t *testing.T) {
			s := &simulation{world: newWorld(t, seed)}
			p := s.addPod("writer")
			file, client := p.create("file", syscall.S_IFREG), p.client.Load()
			s.stalls.Store(true)
			var want []byte
			var finished atomic.Bool
			go func() {
				defer finished.Store(true)
				var waiting sync.WaitGroup
				defer waiting.Wait()
				for token := range byte(250) {
					want = append(want, token)
					r := &Request{Op: OpWrite, Unique: p.unique.Add(2), Ino: file, Flags: WriteAppend, Data: []byte{token}}
					w, err := client.StartWrite(r)
					if !assert.NoError(t, err) {
						return
					}
					waiting.Go(func() {
						reply, err := w.Wait()
						assert.NoError(t, err)
						assert.NoError(t, reply.Err())
						client.Delivered(r.Unique)
					})
				}
			}()
			for !finished.Load() {
				if time.Sleep(time.Duration(s.intN(3000)) * time.Millisecond); s.intN(2) == 0 {
					s.takeOver()
				}
				p.connection((*pipeEnd).reset)
			}
			got := p.do(Request{Op: OpRead, Ino: file, Length: MaxData}).Data
			require.Equal(t, want, got, "seed %d: an append was lost or repeated, or is out of order", seed)
		})
	}
}
