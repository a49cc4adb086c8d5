package fsx

import (
	"encoding/gob"
	"errors"
	"maps"
	"os"
	"slices"
)

const pageSize = 4096

// content is the model of a file: its size and the pages that were written. All other bytes are
// zero and use no space.
type content struct {
	Size  int64
	Pages map[int64][]byte // keyed by page number
}

func newContent() *content { return &content{Pages: map[int64][]byte{}} }

// each calls do for the part of each page that overlaps [off, end). The page is nil if it was never
// written.
func (c *content) each(off, end int64, do func(number, from, to int64, page []byte)) {
	for off < end {
		number, from := off/pageSize, off%pageSize
		to := min(pageSize, from+end-off)
		do(number, from, to, c.Pages[number])
		off += to - from
	}
}

// read fills dst with the content at off, and returns the number of bytes before the end of the
// file.
func (c *content) read(off int64, dst []byte) int {
	dst = dst[:max(0, min(int64(len(dst)), c.Size-off))]
	clear(dst)
	c.each(off, off+int64(len(dst)), func(number, from, to int64, page []byte) {
		if page != nil {
			copy(dst[number*pageSize+from-off:], page[from:to])
		}
	})
	return len(dst)
}

func (c *content) write(off int64, data []byte) {
	c.each(off, off+int64(len(data)), func(number, from, to int64, page []byte) {
		if page == nil {
			page = make([]byte, pageSize)
			c.Pages[number] = page
		}
		copy(page[from:to], data[number*pageSize+from-off:])
	})
	if len(data) > 0 {
		c.Size = max(c.Size, off+int64(len(data)))
	}
}

// zero clears the range [off, end). It drops fully covered pages and zeroes parts of the others.
func (c *content) zero(off, end int64) {
	if (end-off)/pageSize > int64(len(c.Pages)) { // for a sparse range, visit only the existing pages
		for number := range c.Pages {
			if at := number * pageSize; at < end && at+pageSize > off {
				c.zeroPage(number, max(off, at)-at, min(end, at+pageSize)-at)
			}
		}
		return
	}
	c.each(off, end, func(number, from, to int64, _ []byte) { c.zeroPage(number, from, to) })
}

func (c *content) zeroPage(number, from, to int64) {
	if page := c.Pages[number]; page == nil || to-from == pageSize {
		delete(c.Pages, number)
	} else {
		clear(page[from:to])
	}
}

func (c *content) truncate(size int64) {
	if size < c.Size {
		c.zero(size, (c.Size+pageSize-1)/pageSize*pageSize)
		for number := range c.Pages { // drop all pages past the new end
			if number*pageSize >= size {
				delete(c.Pages, number)
			}
		}
	}
	c.Size = size
}

// collapse removes the page-aligned range [off, off+n) and shifts the following content down.
func (c *content) collapse(off, n int64) {
	c.zero(off, off+n)
	c.move(off+n, -n)
	c.Size -= n
}

// insert inserts a hole of n bytes at off. Both values must be page-aligned.
func (c *content) insert(off, n int64) {
	c.move(off, n)
	c.Size += n
}

// move shifts all pages at or after off by n bytes.
func (c *content) move(off, n int64) {
	moved := map[int64][]byte{}
	for number, page := range c.Pages {
		if number*pageSize >= off {
			delete(c.Pages, number)
			moved[number+n/pageSize] = page
		}
	}
	maps.Copy(c.Pages, moved)
}

// numbers returns the numbers of the existing pages in ascending order.
func (c *content) numbers() []int64 { return slices.Sorted(maps.Keys(c.Pages)) }

// written returns the number of pages that contain a nonzero byte.
func (c *content) written() (n int64) {
	for _, page := range c.Pages {
		if !isZero(page) {
			n++
		}
	}
	return n
}

func isZero(b []byte) bool { return !slices.ContainsFunc(b, func(x byte) bool { return x != 0 }) }

// save writes a model to a file outside the volume.
func save(file string, model any) error {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	return errors.Join(gob.NewEncoder(f).Encode(model), f.Close())
}

// load reads a model that save wrote.
func load(file string, model any) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	return errors.Join(gob.NewDecoder(f).Decode(model), f.Close())
}
