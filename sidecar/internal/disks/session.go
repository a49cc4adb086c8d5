package disks

import (
	"errors"
	"io"
	"path/filepath"
	"strings"

	"github.com/remora-storage/remora/disk"
)

// What an owner has answered and the group has not accepted is in its replica's journal. Where the next owner has another replica, that is
// gone, and the session's programs hold answers that are not true any more. So each replica has a file that names the session whose programs
// its owner has answered (diskdir/FORMAT.md): it is written before the first answer.

const SessionFile = "session"

// ReadSession returns the session name that is stored in a replica's directory.
func ReadSession(fs disk.FS, replica string) (string, error) {
	f, err := fs.Open(filepath.Join(replica, SessionFile))
	if err != nil {
		return "", err
	}
	b, err := io.ReadAll(f)
	return strings.TrimSpace(string(b)), errors.Join(err, f.Close())
}

// WriteSession replaces the file, durably.
func WriteSession(fs disk.FS, replica, session string) error {
	path := filepath.Join(replica, SessionFile)
	f, err := fs.Create(path+".new", disk.Category)
	if err != nil {
		return err
	}
	_, err = f.Write([]byte(session + "\n"))
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := fs.Rename(path+".new", path); err != nil {
		return err
	}
	return disk.SyncDir(fs, replica)
}
