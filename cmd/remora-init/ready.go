package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// readyLimit is how long the hook waits before kubelet starts the container again, and probePatience how long a probe does before it says that
// the pod is not ready (package webhook gives it 10 s more); readyPause is between two questions. A sidecar that is there and not ready takes its
// time to answer.
const (
	hookTimeout  = 5 * time.Minute
	probeTimeout = 20 * time.Second
	readyPause   = 10 * time.Millisecond
)

// patience is how long to wait for who asks at this address: with a 0 before it, a probe does.
func readyTimeout(address string) time.Duration {
	if strings.HasPrefix(address, "0") {
		return probeTimeout
	}
	return hookTimeout
}

// hopeless are states that waiting does not cure (sidecar/status). kubelet shows nothing of a container whose hook runs, its log neither; so
// the hook ends, and what it says stands in the pod's status.
var terminalStates = []string{"Damaged", "MajorityLost"}

// find reads an address: a port of this pod, or unix:PATH in a pod that has the node's ports.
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

// ready waits until the sidecar at this address says that every volume is mounted.
func ready(address string, limit time.Duration) error {
	family, to, err := parseAddress(address)
	if err != nil {
		return err
	}
	for deadline := time.Now().Add(limit); ; time.Sleep(readyPause) {
		response, err := getReadyz(family, to)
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

// ask sends GET /readyz and returns the whole answer. Package net would be in the memory of every pod.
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
