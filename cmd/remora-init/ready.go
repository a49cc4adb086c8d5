package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// hookTimeout is how long the postStart hook waits before it fails and the kubelet restarts the
// container. probeTimeout is how long the probe waits before it reports the pod as not ready;
// package webhook gives the probe 10 s more than that. readyPause is the delay between requests. It
// can be short because a sidecar that is not ready delays its response.
const (
	hookTimeout  = 5 * time.Minute
	probeTimeout = 20 * time.Second
	readyPause   = 10 * time.Millisecond
)

// readyTimeout returns probeTimeout if the address has the leading 0 that marks a probe, and
// hookTimeout otherwise.
func readyTimeout(address string) time.Duration {
	if strings.HasPrefix(address, "0") {
		return probeTimeout
	}
	return hookTimeout
}

// terminalStates are the volume states (see sidecar/status) that waiting cannot fix. The kubelet
// shows neither status nor logs of a container while its hook runs, so the hook fails immediately
// in these states, and its message appears in the pod's status.
var terminalStates = []string{"Damaged", "MajorityLost"}

// parseAddress parses a loopback port, or unix:PATH for a pod that uses the host's network.
func parseAddress(address string) (family int, to syscall.Sockaddr, err error) {
	if path, ok := strings.CutPrefix(strings.TrimPrefix(address, "0"), "unix:"); ok {
		return syscall.AF_UNIX, &syscall.SockaddrUnix{Name: path}, nil
	}
	n, err := strconv.ParseUint(address, 10, 16)
	if err != nil || n == 0 {
		return 0, nil, fmt.Errorf("port %q; allowed: 1 to 65535, or unix:PATH", address)
	}
	return syscall.AF_INET, &syscall.SockaddrInet4{Port: int(n), Addr: [4]byte{127, 0, 0, 1}}, nil
}

// ready waits until the sidecar at address reports that every volume is mounted.
func ready(address string, limit time.Duration) error {
	family, to, err := parseAddress(address)
	if err != nil {
		return err
	}
	for deadline := time.Now().Add(limit); ; time.Sleep(readyPause) {
		response, err := getReadyz(family, to)
		if inet, ok := to.(*syscall.SockaddrInet4); ok && !strings.HasPrefix(response, "HTTP/1.") {
			response, err = retryUnredirected(inet.Port, response, err)
		}
		if errors.Is(err, syscall.EINTR) {
			continue // a signal interrupts calls on a socket with a timeout; that is not a result
		}
		if err == nil && strings.HasPrefix(response, "HTTP/1.") && strings.HasPrefix(strings.TrimLeft(response[len("HTTP/1."):], "01"), " 200 ") {
			return nil
		}
		_, body, _ := strings.Cut(response, "\r\n\r\n")
		for _, state := range terminalStates {
			if strings.HasSuffix(strings.TrimSpace(body), " is "+state) {
				return errors.New(strings.TrimSpace(body) + ": see the log of container remora")
			}
		}
		if time.Now().After(deadline) {
			return errors.Join(fmt.Errorf("sidecar not ready after %s: %s", limit, strings.TrimSpace(body)), err)
		}
	}
}

// retryUnredirected repeats a failed request at another loopback address, and returns the first
// result if that fails too. In the pod of a KubeVirt machine whose masquerade interface lists no
// ports, all connections to 127.0.0.1 go to the guest.
func retryUnredirected(port int, first string, firstErr error) (string, error) {
	if response, err := getReadyz(syscall.AF_INET, &syscall.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 2}}); err == nil {
		return response, nil
	}
	return first, firstErr
}

// getReadyz sends GET /readyz and returns the raw HTTP response. It uses system calls directly,
// because importing package net would increase the memory use of every pod.
func getReadyz(family int, to syscall.Sockaddr) (string, error) {
	fd, err := syscall.Socket(family, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return "", err
	}
	defer syscall.Close(fd)
	timeout := syscall.Timeval{Sec: 5}
	for _, option := range []int{syscall.SO_RCVTIMEO, syscall.SO_SNDTIMEO} {
		if err := syscall.SetsockoptTimeval(fd, syscall.SOL_SOCKET, option, &timeout); err != nil {
			return "", err
		}
	}
	if err := syscall.Connect(fd, to); err != nil {
		return "", fmt.Errorf("connect: %w", err)
	}
	if _, err := syscall.Write(fd, []byte("GET /readyz HTTP/1.0\r\n\r\n")); err != nil {
		return "", fmt.Errorf("write: %w", err)
	}
	var response []byte
	for buffer := make([]byte, 1024); len(response) < 16<<10; {
		n, err := syscall.Read(fd, buffer)
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if n <= 0 || err != nil {
			return string(response), err
		}
		response = append(response, buffer[:n]...)
	}
	return string(response), nil
}
