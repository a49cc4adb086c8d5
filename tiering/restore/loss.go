package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// ErrMetadataLost means that the snapshot's file names and attributes are unreadable, so no part
// of the snapshot can be restored.
var ErrMetadataLost = errors.New("cannot read the snapshot's metadata")

// DataLossError is returned by Fill when it has restored everything except the listed ranges.
// Its message contains no file names, so it may be logged.
type DataLossError struct {
	Causes []error    // one for each missing or corrupt pack; never empty
	Files  []LostFile // sorted by inode; empty if only deleted or truncated data is affected
}

// LostFile is a file whose content is not completely in the bucket.
type LostFile struct {
	Ino    meta.Ino
	Links  []Link  // every name of the file
	Ranges []Range // ascending, and within the file's size
}

// Link is one name of a file.
type Link struct {
	Dir  meta.Ino
	Name string
	Path string // path from the volume's root
}

// Range is a range of bytes in a file.
type Range struct{ Offset, Length uint64 }

// String formats the range as the offsets of its first and last bytes.
func (r Range) String() string { return fmt.Sprintf("%d-%d", r.Offset, r.Offset+r.Length-1) }

func (e *DataLossError) Error() string {
	more := ""
	if len(e.Causes) > 1 {
		more = fmt.Sprintf(" (and %d more packs)", len(e.Causes)-1)
	}
	return fmt.Sprintf("%s cannot be restored: %v%s", e.Summary(), e.Causes[0], more)
}

// Unwrap returns the causes.
func (e *DataLossError) Unwrap() []error { return e.Causes }

// Summary returns the amount of lost data, such as "8192 bytes in 2 files".
func (e *DataLossError) Summary() string {
	bytes := uint64(0)
	for _, f := range e.Files {
		for _, r := range f.Ranges {
			bytes += r.Length
		}
	}
	if len(e.Files) == 1 {
		return fmt.Sprintf("%d bytes in 1 file", bytes)
	}
	return fmt.Sprintf("%d bytes in %d files", bytes, len(e.Files))
}

// WriteList writes one line for each affected path: the quoted path and its lost byte ranges.
func (e *DataLossError) WriteList(w io.Writer) error {
	for _, f := range e.Files {
		ranges := make([]string, len(f.Ranges))
		for i, r := range f.Ranges {
			ranges[i] = r.String()
		}
		for _, l := range f.Links {
			if _, err := fmt.Fprintf(w, "%s bytes %s\n", strconv.Quote(l.Path), strings.Join(ranges, ",")); err != nil {
				return err
			}
		}
	}
	return nil
}

// isLoss reports whether err means that an object is missing or corrupt. A truncated response is
// neither.
func isLoss(err error) bool { return IsDamage(err) && !errors.Is(err, bucket.ErrUnavailable) }

// unreadable records what Fill could not read. Older packs may hold outdated versions of these
// blocks, and those must never take their place.
type unreadable struct {
	causes  []error
	blocks  map[record.BlobID]meta.Bitmap // blocks of corrupt parts in packs with a readable index
	unknown []*pack.Info                  // packs without a readable index
}

// current returns the subset of an older part's wanted blocks that no unreadable pack supersedes.
// If a pack with an unreadable index may cover the chunk, that is certain only for blocks that did
// not change between the part's upload and the snapshot.
func (u *unreadable) current(to *store.Store, p *pack.Part, wanted meta.Bitmap) (meta.Bitmap, error) {
	wanted = wanted.Without(u.blocks[p.Blob])
	if !slices.ContainsFunc(u.unknown, func(info *pack.Info) bool { return info.Chunks.MayHave(p.Ino, p.Chunk) }) {
		return wanted, nil
	}
	return to.Filler.Unchanged(p.Blob, wanted, p.Last)
}

// lostFiles maps the blocks that are absent from a store to files and byte ranges.
func lostFiles(ctx context.Context, s *store.Store) (files []LostFile, _ error) {
	for after, more := store.Cursor(nil), true; more; more = after != nil {
		wants, next, err := s.Filler.Missing(ctx, after, 1024)
		if after = next; err != nil {
			return nil, err
		}
		for _, w := range wants {
			if len(files) == 0 || files[len(files)-1].Ino != w.Ino {
				files = append(files, LostFile{Ino: w.Ino})
			}
			if err := files[len(files)-1].add(s, w); err != nil {
				return nil, err
			}
		}
	}
	if err := findLinks(s, files); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(files, func(f LostFile) bool { return len(f.Links) == 0 || len(f.Ranges) == 0 }), nil
}

// add appends the absent blocks of the file's next chunk.
func (f *LostFile) add(s *store.Store, w store.Want) error {
	value, _, err := s.Get(meta.InodeKey(f.Ino))
	if err != nil {
		return err
	}
	inode, err := meta.DecodeInode(value)
	if err != nil {
		return fmt.Errorf("inode %d: %w", f.Ino, err)
	}
	for first, n := range w.Blocks.Runs() {
		from := w.Chunk*record.ChunkSize + uint64(first)*record.BlockSize
		to := min(from+uint64(n)*record.BlockSize, inode.Size)
		switch last := len(f.Ranges) - 1; {
		case from >= to:
		case last >= 0 && f.Ranges[last].Offset+f.Ranges[last].Length == from:
			f.Ranges[last].Length += to - from
		default:
			f.Ranges = append(f.Ranges, Range{from, to - from})
		}
	}
	return nil
}

// findLinks sets the Links of files, in one scan of all directories.
func findLinks(s *store.Store, files []LostFile) error {
	byIno := make(map[meta.Ino]*LostFile, len(files))
	for i := range files {
		byIno[files[i].Ino] = &files[i]
	}
	dirs := map[meta.Ino]meta.Key{}
	err := s.Scan(meta.DirentKey(0, ""), meta.DirentKey(^meta.Ino(0), ""), func(key, value []byte) error {
		k, errKey := meta.ParseKey(key)
		d, err := meta.DecodeDirent(value)
		if f := byIno[d.Ino]; f != nil {
			f.Links = append(f.Links, Link{Dir: k.Ino, Name: k.Name})
		} else if d.Type == syscall.S_IFDIR>>12 {
			dirs[d.Ino] = k
		}
		return errors.Join(errKey, err)
	})
	for _, f := range files {
		for i := range f.Links {
			l := &f.Links[i]
			l.Path = "/" + l.Name
			for dir, depth := l.Dir, 0; dir != meta.Root && depth < len(dirs); dir, depth = dirs[dir].Ino, depth+1 {
				l.Path = "/" + dirs[dir].Name + l.Path
			}
		}
	}
	return err
}
