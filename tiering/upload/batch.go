package upload

import (
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// maxBatchChunks bounds the number of disk reads between two calls of Config.Throttle.
const maxBatchChunks = 64

// batch holds the chunks that are read from the store in one step: one full chunk, or several small
// ones. Passing each small chunk between goroutines would cost more than reading it.
type batch struct {
	contents []store.Content
	data     []byte        // shared by contents
	seals    []record.Seal // shared by contents
}

// batchLength returns how many of the first wants fit in one batch.
func batchLength(wants []store.Want) int {
	wants = wants[:min(len(wants), maxBatchChunks)]
	bytes := int64(0)
	for i := range wants {
		if bytes += wants[i].Bytes(); bytes > record.ChunkSize {
			return i
		}
	}
	return len(wants)
}

// read replaces the contents of b with the wanted blocks. export behaves like Source.ExportTo.
func (b *batch) read(wants []store.Want, export func(store.Want, store.Content) (store.Content, error)) error {
	blocks := 0
	for i := range wants {
		blocks += wants[i].Blocks.Count()
	}
	b.contents = b.contents[:0]
	b.data, b.seals = slices.Grow(b.data[:0], blocks*record.BlockSize), slices.Grow(b.seals[:0], blocks)
	first := 0
	for _, w := range wants {
		end := first + w.Blocks.Count()
		c, err := export(w, store.Content{
			Seals: b.seals[first:first:end],
			Data:  b.data[first*record.BlockSize : first*record.BlockSize : end*record.BlockSize],
		})
		if err != nil {
			return err
		}
		b.contents, first = append(b.contents, c), end
	}
	return nil
}
