package recordlog

import "github.com/remora-storage/remora/cachefs/record"

// stream detects small writes that append to a file in quick succession. Their content is placed like
// that of one large write. An application's log is not a stream, because it commits after a few writes,
// and placing would cost each of those commits a second sync.
type stream struct {
	blob        record.BlobID
	end         uint32 // the block after the last write
	bytes       int64  // since the stream began
	uncommitted int64  // since the last commit
}

// add records a write to fresh blocks, and returns the length of the stream that it continues or begins.
func (s *stream) add(o *record.BlockOp) (bytes int64) {
	if follows := o.Blob == s.blob && o.First == s.end || o.First == 0 && s.end == record.ChunkBlocks; !follows {
		s.bytes = 0
	}
	n := int64(len(o.Data))
	s.blob, s.end, s.bytes, s.uncommitted = o.Blob, o.First+o.Count, s.bytes+n, s.uncommitted+n
	return s.bytes
}

// committed ends the stream if a commit has come after fewer than the given bytes.
func (s *stream) committed(least int64) {
	if s.uncommitted > 0 && s.uncommitted < least {
		s.bytes = 0
	}
	s.uncommitted = 0
}
