package ledger

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRecordsAreReadableWhileTheDiskHangs(t *testing.T) {
	l, api := granted(t)
	writing, resume := make(chan struct{}), make(chan struct{})
	l.writeFile = func(string, any) error { close(writing); <-resume; return nil }
	updated, read := make(chan error, 1), make(chan []Record, 1)
	go func() { updated <- l.UpdateRecord(api.Object, func(r *Record) error { r.Disk = "new"; return nil }) }()
	<-writing
	go func() { read <- l.All() }()
	select {
	case records := <-read:
		require.Empty(t, records[0].Disk, "a change must not be visible before it is durable")
	case <-time.After(time.Minute):
		t.Error("a read waits for the disk")
	}
	close(resume)
	require.NoError(t, <-updated)
	require.Equal(t, "new", l.All()[0].Disk)
}
