package telemetry

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
)

// openSink returns the file or network sink for cfg.Endpoint. cfg must be valid.
func openSink(cfg Config) (sink, error) {
	if path, ok := strings.CutPrefix(cfg.Endpoint, "file:"); ok {
		return openFileSink(path, cfg.FileSize)
	}
	t, err := cfg.target()
	if err != nil {
		return nil, err
	}
	s := &netSink{target: t, cfg: cfg, log: cfg.Logger}
	if cfg.Compression == CompressionGzip {
		s.zip, _ = gzip.NewWriterLevel(nil, gzip.BestSpeed) // fails only for an invalid level
	}
	return s, nil
}

// netSink exports OTLP over HTTP or gRPC, with one POST per batch. A unary gRPC call is just an
// HTTP/2 POST of a five-byte prefix and the message (grpc/doc/PROTOCOL-HTTP2.md), so the sidecar
// avoids the memory cost of a gRPC library.
type netSink struct {
	target
	cfg Config
	log *slog.Logger
	// client is created on demand and discarded after a connection failure, so that certificates
	// are reloaded.
	client *http.Client
	zip    *gzip.Writer // nil if compression is off
	plain  []byte       // buffer for the uncompressed message

	mismatch atomic.Pointer[protocolMismatchError] // detected during the current attempt
}

const (
	grpcContentType = "application/grpc+proto"
	grpcPrefix      = 5 // compression flag byte, then a four-byte length
)

// encode always reserves space for the gRPC prefix before the message. The prefix is omitted when
// the payload is sent over plain HTTP.
func (s *netSink) encode(dst []byte, b *batch) []byte {
	dst = append(dst, make([]byte, grpcPrefix)...)
	if s.zip == nil {
		return s.message(dst, b)
	}
	s.plain = s.message(s.plain[:0], b)
	out := bytes.NewBuffer(dst)
	s.zip.Reset(out)
	_, _ = s.zip.Write(s.plain) // writing to a bytes.Buffer cannot fail
	_ = s.zip.Close()
	return out.Bytes()
}

func (s *netSink) message(dst []byte, b *batch) []byte {
	if s.protocol == ProtocolJSON {
		return appendJSON(dst, b)
	}
	return appendProto(dst, b)
}

func (s *netSink) send(ctx context.Context, payload []byte) (receipt, error) {
	r, err := s.attempt(ctx, payload)
	other, ok := errors.AsType[*protocolMismatchError](err)
	if !ok || s.explicit || other.protocol == "" || other.protocol == s.protocol {
		return r, err
	}
	s.protocol = other.protocol // both protocols carry the same protobuf message
	s.log.Info("switching to the protocol that the OTLP receiver serves",
		"protocol", protocolName(s.protocol), "endpoint", s.as(s.protocol, s.secure()))
	return s.attempt(ctx, payload)
}

// maxResponseSize limits how many bytes of a receiver's response are read.
const maxResponseSize = 64 << 10

func (s *netSink) attempt(ctx context.Context, payload []byte) (receipt, error) {
	s.mismatch.Store(nil)
	resp, body, err := s.post(ctx, payload)
	if err != nil {
		_ = s.close()
		if mismatch := s.mismatch.Load(); mismatch != nil {
			err = mismatch
		}
		return receipt{}, s.unreachable(err)
	}
	if s.protocol == ProtocolGRPC {
		return s.parseGRPCResponse(resp, body)
	}
	return s.parseHTTPResponse(resp, body)
}

func (s *netSink) post(ctx context.Context, payload []byte) (*http.Response, []byte, error) {
	if s.client == nil {
		var err error
		if s.client, err = newClient(s.cfg, s.target, &s.mismatch); err != nil {
			return nil, nil, err
		}
	}
	if s.protocol == ProtocolGRPC {
		payload[0] = 0
		if s.zip != nil {
			payload[0] = 1
		}
		binary.BigEndian.PutUint32(payload[1:], uint32(len(payload)-grpcPrefix))
	} else {
		payload = payload[grpcPrefix:]
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, s.address(), bytes.NewReader(payload))
	if err != nil {
		return nil, nil, err
	}
	s.setHeaders(request.Header)
	resp, err := s.client.Do(request)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseSize))
	if err != nil {
		return nil, nil, fmt.Errorf("read OTLP response: %w", err)
	}
	return resp, body, nil
}

func (s *netSink) setHeaders(h http.Header) {
	h.Set("User-Agent", "Remora-OTLP-Exporter-Go/"+cmp.Or(s.cfg.Build["version"], "unknown"))
	for name, value := range s.cfg.Headers {
		h.Set(name, value)
	}
	encoding := "Content-Encoding"
	switch s.protocol {
	case ProtocolGRPC:
		h.Set("Content-Type", grpcContentType)
		h.Set("TE", "trailers")
		encoding = "Grpc-Encoding"
	case ProtocolJSON:
		h.Set("Content-Type", "application/json")
	default:
		h.Set("Content-Type", "application/x-protobuf")
	}
	if s.zip != nil {
		h.Set(encoding, CompressionGzip)
	}
}

func (s *netSink) close() error {
	if s.client != nil {
		s.client.CloseIdleConnections()
		s.client = nil
	}
	return nil
}
