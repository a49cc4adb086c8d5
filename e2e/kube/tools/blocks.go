package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/rpc"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/remora-storage/remora/e2e/internal/ledger"
)

const blockSize = 4096

// blocks serves the file DIR/blocks at ADDRESS until it receives SIGTERM. A client outside the
// cluster writes the file, and keeps the ledger of what was acknowledged. DIR may instead be a device.
func blocks(args []string) error {
	if len(args) != 2 {
		return errors.New("want the arguments DIR and ADDRESS")
	}
	path := filepath.Join(args[0], "blocks")
	if info, err := os.Stat(args[0]); err == nil && !info.IsDir() {
		path = args[0]
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o660)
	if err != nil {
		return err
	}
	dir, err := os.Open(args[0])
	if err != nil {
		return err
	}
	if err := dir.Sync(); err != nil {
		return err
	}
	if err := rpc.Register(&Blocks{file: file}); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", args[1])
	if err != nil {
		return err
	}
	go rpc.Accept(listener)
	return wait(nil)
}

// Blocks is the RPC service of the command blocks.
type Blocks struct {
	mu   sync.Mutex
	file *os.File
}

// Pod returns the UID of the pod, because another pod may have taken over its address.
func (*Blocks) Pod(_ struct{}, uid *string) error {
	*uid = os.Getenv("POD_UID")
	return nil
}

// Write writes and syncs the blocks of w.
func (b *Blocks) Write(w ledger.Write, _ *struct{}) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	data := make([]byte, w.Count*blockSize)
	for i := range w.Count {
		fillBlock(data[i*blockSize:][:blockSize], w.First+i, w.Seq)
	}
	if _, err := b.file.WriteAt(data, int64(w.First)*blockSize); err != nil {
		return err
	}
	return b.file.Sync()
}

// Read returns the sequence numbers in the first count blocks, bypassing the page cache. A block
// whose content does not match its number gets a number that no write has.
func (b *Blocks) Read(count int, stamps *[]ledger.Seq) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	file, err := os.OpenFile(b.file.Name(), os.O_RDONLY|syscall.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	// A mapping is aligned, as O_DIRECT requires.
	data, err := syscall.Mmap(-1, 0, count*blockSize, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return err
	}
	defer syscall.Munmap(data)
	if _, err := file.ReadAt(data, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	want := make([]byte, blockSize)
	for i := range count {
		have := data[i*blockSize:][:blockSize]
		seq := ledger.Seq(binary.LittleEndian.Uint64(have))
		fillBlock(want, i, seq)
		if !bytes.Equal(have, want) {
			fmt.Printf("block %d does not have the content of write %d\n", i, seq)
			seq = ^ledger.Seq(0)
		}
		*stamps = append(*stamps, seq)
	}
	return nil
}

// fillBlock writes a sequence number to a block, followed by bytes that depend on that number and
// on the block's index. The number 0 stands for a block of zeros.
func fillBlock(block []byte, index int, seq ledger.Seq) {
	if seq == 0 {
		clear(block)
		return
	}
	random := rand.NewPCG(uint64(seq), uint64(index))
	binary.LittleEndian.PutUint64(block, uint64(seq))
	for i := 8; i < len(block); i += 8 {
		binary.LittleEndian.PutUint64(block[i:], random.Uint64())
	}
}
