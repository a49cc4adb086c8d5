package telemetry

import (
	"context"
	"fmt"
	"os"
)

// fileSink appends OTLP JSON lines to a file, with one write per line. When the file would exceed
// limit bytes, it is renamed to PATH.1, replacing the previous one, so both files together stay
// below twice the limit plus one batch. Only one process may use the file at a time. fileSink
// bypasses package disk, because no durability guarantee depends on the file.
type fileSink struct {
	path  string
	limit int64
	file  *os.File
	size  int64
}

func openFileSink(path string, limit int64) (*fileSink, error) {
	s := &fileSink{path: path, limit: limit}
	if err := s.open(); err != nil {
		return nil, fmt.Errorf("telemetry: open span file: %w", err)
	}
	return s, nil
}

func (s *fileSink) open() error {
	f, err := os.OpenFile(s.path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o640)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		f.Close()
		return err
	}
	s.file, s.size = f, info.Size()
	return nil
}

func (s *fileSink) encode(dst []byte, b *batch) []byte { return appendJSON(dst, b) }

func (s *fileSink) send(_ context.Context, payload []byte) (receipt, error) {
	if s.size > 0 && s.size+int64(len(payload)) > s.limit {
		if err := s.rotate(); err != nil {
			return receipt{}, fmt.Errorf("rotate span file: %w", err)
		}
	}
	if s.file == nil {
		if err := s.open(); err != nil {
			return receipt{}, fmt.Errorf("open span file: %w", err)
		}
	}
	n, err := s.file.Write(payload)
	if err != nil {
		// Remove the partial line that a full disk leaves. If truncating also fails, readers see
		// one malformed line.
		if n > 0 {
			_ = s.file.Truncate(s.size)
		}
		return receipt{}, fmt.Errorf("write span file: %w", err)
	}
	s.size += int64(n)
	return receipt{}, nil
}

func (s *fileSink) rotate() error {
	if err := s.close(); err != nil {
		return err
	}
	s.size = 0
	// Rename only regular files, because the path may refer to a device or a pipe.
	info, err := os.Lstat(s.path)
	if err != nil || !info.Mode().IsRegular() {
		return err
	}
	return os.Rename(s.path, s.path+".1")
}

func (s *fileSink) close() error {
	if s.file == nil {
		return nil
	}
	f := s.file
	s.file = nil
	return f.Close()
}
