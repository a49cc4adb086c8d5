package portforward

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/portforward"
	"k8s.io/client-go/transport/spdy"
	"k8s.io/streaming/pkg/httpstream"
)

// Dial connects to a port of the pod whose name is the host part of address. Unlike client-go's
// PortForwarder, it opens no local port, which other users of this machine could connect to.
func (s *Sidecars) Dial(_ context.Context, _, address string) (net.Conn, error) {
	pod, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	tunnel, err := s.tunnel(pod)
	if err != nil {
		return nil, fmt.Errorf("port-forward: %w", err)
	}
	var streams []httpstream.Stream
	for _, kind := range []string{corev1.StreamTypeError, corev1.StreamTypeData} {
		header := http.Header{}
		header.Set(corev1.StreamType, kind)
		header.Set(corev1.PortHeader, port)
		header.Set(corev1.PortForwardRequestIDHeader, "0")
		stream, err := tunnel.CreateStream(header)
		if err != nil {
			tunnel.Close()
			return nil, fmt.Errorf("port-forward: %w", err)
		}
		streams = append(streams, stream)
	}
	near, far := net.Pipe()
	// When either direction ends, closing the pipe and the tunnel stops the other goroutines.
	carry := func(to io.Writer, from io.Reader) {
		_, _ = io.Copy(to, from)
		far.Close()
		tunnel.Close()
	}
	go carry(far, streams[1])
	go carry(streams[1], far)
	// The error stream can be discarded, because an error also closes the data stream.
	go io.Copy(io.Discard, streams[0])
	return near, nil
}

// tunnel opens a port-forward connection to a pod. It tries WebSocket and then SPDY, as kubectl
// does.
func (s *Sidecars) tunnel(pod string) (httpstream.Connection, error) {
	url := s.api.Post().Namespace(s.namespace).Resource("pods").Name(pod).SubResource("portforward").URL()
	transport, upgrader, err := spdy.RoundTripperFor(s.config)
	if err != nil {
		return nil, err
	}
	first, err := portforward.NewSPDYOverWebsocketDialerForStreaming(url, s.config)
	if err != nil {
		return nil, err
	}
	second := spdy.NewDialerForStreaming(upgrader, &http.Client{Transport: transport}, http.MethodPost, url)
	dialer := portforward.NewFallbackDialerForStreaming(first, second, func(error) bool { return true })
	tunnel, _, err := dialer.Dial(portforward.PortForwardProtocolV1Name)
	return tunnel, err
}
