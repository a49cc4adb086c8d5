package main

import (
	"errors"
	"fmt"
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

// ready waits until the sidecar at address reports that every volume is mounted.
func ready(address string, limit time.Duration) error {
	family, to, err := parseAddress(address)
	if err != nil {
		return err
	}
	for deadline := time.Now().Add(limit); ; time.Sleep(readyPause) {
		response, err := call(family, to, "GET /readyz")
		if errors.Is(err, syscall.EINTR) {
			continue // a signal interrupts calls on a socket with a timeout; that is not a result
		}
		if err == nil && succeeded(response) {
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

// terminating notifies the sidecar at address that its pod is terminating.
func terminating(address string) error {
	family, to, err := parseAddress(address)
	if err != nil {
		return err
	}
	for {
		response, err := call(family, to, "POST /terminating")
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil || succeeded(response):
			return err
		default:
			return fmt.Errorf("unexpected response %.80q", response)
		}
	}
}
