package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
)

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

// call sends a request, such as "GET /readyz", to the sidecar. It repeats a failed request at another
// loopback address: in the pod of a KubeVirt machine whose masquerade interface lists no ports, all
// connections to 127.0.0.1 go to the guest.
func call(family int, to syscall.Sockaddr, request string) (string, error) {
	response, err := send(family, to, request)
	if inet, ok := to.(*syscall.SockaddrInet4); ok && !strings.HasPrefix(response, "HTTP/1.") {
		other := &syscall.SockaddrInet4{Port: inet.Port, Addr: [4]byte{127, 0, 0, 2}}
		if second, err := send(family, other, request); err == nil {
			return second, nil
		}
	}
	return response, err
}

// succeeded reports whether a raw HTTP response has the status 200.
func succeeded(response string) bool {
	return strings.HasPrefix(response, "HTTP/1.0 200 ") || strings.HasPrefix(response, "HTTP/1.1 200 ")
}

// send sends a request without a body and returns the raw HTTP response. It uses system calls
// directly, because importing package net would increase the memory use of every pod.
func send(family int, to syscall.Sockaddr, request string) (string, error) {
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
	if _, err := syscall.Write(fd, []byte(request+" HTTP/1.0\r\n\r\n")); err != nil {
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
