package remote

import (
	"syscall"

	"github.com/remora-storage/remora/cachefs"
)

// With ServerConfig.Sole, a volume has one mount, whose kernel keeps its caches and its locks:
//
//   - The client is the mount, whichever pod's sidecar serves it. Only the next mount ends it, because it holds
//     nothing that others wait for.
//   - No name changes behind the client's back, so rule 2 does not apply.
//   - No orphan is removed before a client has attached, because it may be open on a mount that a local owner
//     has served.

// attachSole returns the client of a mount. s.attaching must be held.
func (s *Server) attachSole(pod string, session uint64, isNew bool) (*cachefs.Client, error) {
	for _, cl := range s.cfg.FS.Clients() {
		if cl.Session == session {
			return cl, nil
		}
	}
	if !isNew && s.cfg.Standing(pod) != Continued {
		return nil, cachefs.ErrClientEnded
	}
	return s.orphans.addSole(func() (*cachefs.Client, error) { return s.cfg.FS.SetSoleClient(pod, session) })
}

// reviewSole closes the connection of a pod that no longer has the volume.
func (s *Server) reviewSole() {
	s.mu.Lock()
	c := s.connections[s.keyOf("")]
	s.mu.Unlock()
	if c != nil && s.cfg.Standing(c.pod) == Unlisted {
		c.close()
	}
}

// keyOf returns the key of a pod in s.connections.
func (s *Server) keyOf(pod string) string {
	if s.cfg.Sole {
		return ""
	}
	return pod
}

// onDisk reports whether the call is for the disk of a block volume.
func (k *call) onDisk() bool { return k.c.s.cfg.Device != nil && k.c.s.cfg.Device.Ino() == k.Ino }

func (k *call) mapped() error {
	k.reply.Value, k.reply.Limit = k.fs.Mapped(k.Ino)
	return nil
}

func (k *call) compareCached() error {
	k.fs.CompareCached(k.Ino, k.Offset, k.Data)
	return nil
}

// unseen takes whence in Flags.
func (k *call) unseen() error {
	k.reply.Value, k.reply.Limit = k.fs.Unseen(k.Ino, k.Offset, k.Flags)
	return nil
}

func (k *call) setDiskType() error {
	if k.c.s.cfg.Device == nil {
		return syscall.EINVAL
	}
	return k.c.s.cfg.Formatted(k.ctx)
}
