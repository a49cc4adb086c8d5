package cachefs

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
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

// TestWriteBlocksReadsOnlyToPublish checks FS.mu at each step of a write. A write takes its
// timestamp between its metadata lookups.
func TestWriteBlocksReadsOnlyToPublish(t *testing.T) {
	d, _ := newDevice(t, 1<<20)
	var readable map[string]bool
	probe := func(step string) {
		if readable[step] = d.fs.mu.TryRLock(); readable[step] {
			d.fs.mu.RUnlock()
		}
	}
	d.fs.cfg.Log = probedLog{d.fs.cfg.Log, probe}
	d.fs.cfg.Now = func() time.Time { probe("lookup"); return time.Now() }
	block := make([]byte, record.BlockSize)
	for _, write := range []func() error{
		func() error { return d.Write(nil, 0, block) },
		func() error { _, err := d.fs.Write(&Caller{}, d.ino, 0, block, false); return err },
	} {
		readable = map[string]bool{}
		require.NoError(t, write())
		require.Equal(t, map[string]bool{"lookup": true, "journal": true, "queue": false, "send": true}, readable)
	}
}
