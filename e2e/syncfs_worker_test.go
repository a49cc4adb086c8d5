package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// syncWithoutQuorum is a worker that starts a stream of writes, which a remote mount may write behind.
// After its pause, the next write and a syncfs must not both return until it has printed "waiting".
func syncWithoutQuorum(args []string) error {
	f, err := os.Create(filepath.Join(args[0], "stream"))
	if err != nil {
		return err
	}
	defer f.Close()
	chunk := streamData(streamChunk)
	if _, err := f.Write(chunk); err != nil {
		return err
	} else if err := pauseAt("streaming"); err != nil {
		return err
	}
	synced := make(chan error, 1)
	go func() {
		_, err := f.Write(chunk)
		synced <- cmp.Or(err, unix.Syncfs(int(f.Fd())))
	}()
	select {
	case err := <-synced:
		return errors.Join(errors.New("syncfs has returned without a quorum"), err)
	case <-time.After(2 * time.Second):
	}
	fmt.Println("waiting")
	return <-synced
}
