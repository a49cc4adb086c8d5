package dev

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"
)

// upgraded is the response to an upgrade request.
type upgraded struct {
	Pause time.Duration `json:"pause"` // how long the pod's volumes were not served, in nanoseconds
}

// An upgrade is a deliberate restart of the sidecar:
//
//  1. stage copies the binary to DIR/bin, so that every later start of the pod's sidecar runs
//     exactly that binary.
//  2. The manifests are reloaded, so that a larger volume size takes effect without a pod restart.
//  3. swap sends SIGTERM to the sidecar, which completes its in-flight requests and writes a
//     checkpoint. The loop then starts the new binary, which takes over the mounts.
//  4. If the new binary does not serve within the hang budget, or dies three times, the old binary
//     is restored in the same way.

// startLimit is how long an upgrade waits for the new binary if there is no hang budget.
const startLimit = 30 * time.Second

// maxStartFailures is the number of crashes during startup after which an upgrade is rolled back.
const maxStartFailures = 3

// upgrade switches the pod or keeper with the given title to the binary at path.
func (s *supervisor) upgrade(ctx context.Context, title, path string) (pause time.Duration, err error) {
	k := s.keepers.find(title)
	p, err := s.pod(title)
	if err != nil && k == nil {
		return 0, err
	}
	path = cmp.Or(path, s.exe)
	staged, err := s.stage(ctx, path)
	if err != nil {
		return 0, fmt.Errorf("pod %s was not changed: %w", title, err)
	}
	if k != nil {
		return k.upgrade(ctx, staged)
	}
	return p.upgrade(ctx, staged)
}

// upgrade restarts a keeper with another binary, and with the previous one if that does not respond.
func (k *keeper) upgrade(ctx context.Context, binary string) (time.Duration, error) {
	k.mu.Lock()
	previous := cmp.Or(k.binary, k.s.program())
	k.mu.Unlock()
	pause, err := k.restart(ctx, binary)
	if err != nil {
		_, failed := k.restart(context.WithoutCancel(ctx), previous)
		err = errors.Join(fmt.Errorf("the upgrade was rolled back: %w", err), failed)
	}
	return pause, err
}

// stage copies a binary to DIR/bin under a name derived from its hash, and checks that it is a
// remora binary.
func (s *supervisor) stage(ctx context.Context, path string) (staged string, err error) {
	in, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("--binary %s: %w; it must be a remora binary", path, err)
	}
	defer in.Close()
	if st, err := in.Stat(); err != nil || !st.Mode().IsRegular() || st.Mode()&0o111 == 0 {
		return "", errors.Join(err, fmt.Errorf("--binary %s: is not an executable regular file", path))
	}
	if staged, err = s.copyProgram(in); err != nil {
		return "", fmt.Errorf("copy --binary %s to %s: %w", path, s.layout.bin(), err)
	}
	ctx, cancel := context.WithTimeout(ctx, helpTimeout)
	defer cancel()
	if out, err := s.spawner.Try(ctx, staged, "sidecar", "--help"); err != nil {
		return "", errors.Join(fmt.Errorf("--binary %s: is not a remora binary: `%s sidecar --help`: %w\n%s", path, path, err, out), os.Remove(staged))
	}
	return staged, nil
}

// helpTimeout is how long stage waits for a binary to print its help.
const helpTimeout = 10 * time.Second

func (s *supervisor) copyProgram(in io.Reader) (path string, err error) {
	out, err := os.CreateTemp(s.layout.bin(), ".new-")
	if err != nil {
		return "", err
	}
	defer func() {
		if err != nil {
			os.Remove(out.Name())
		}
	}()
	sum := sha256.New()
	_, err = io.Copy(out, io.TeeReader(in, sum))
	if err = errors.Join(err, out.Chmod(0o755), out.Close()); err != nil {
		return "", err
	}
	path = filepath.Join(s.layout.bin(), "remora-"+hex.EncodeToString(sum.Sum(nil))[:16])
	return path, os.Rename(out.Name(), path)
}

// upgrade switches the pod's sidecar to another binary. On failure it rolls back and returns the
// reason.
func (p *pod) upgrade(ctx context.Context, program string) (pause time.Duration, err error) {
	p.life.Lock()
	defer p.life.Unlock()
	i := p.instance()
	if i == nil {
		return 0, fmt.Errorf("pod %s has not been started yet: pods of a StatefulSet start one after another", p.title)
	}
	if err := p.reloadRunning(ctx, i); err != nil {
		return 0, err
	}
	old := p.setProgram(program)
	pause, err = i.swap(program)
	switch {
	case err == nil:
		p.log.Info("sidecar upgraded", "program", program, "pause", pause.Round(time.Millisecond).String())
		return pause, nil
	case errors.Is(err, errStopping):
		return 0, err
	}
	p.setProgram(old)
	p.log.Error("new binary failed to serve the volumes; rolling back", "program", program, "err", err)
	back, backErr := i.swap(p.sidecarProgram())
	if backErr != nil {
		return 0, fmt.Errorf("pod %s: the new binary failed: %w; after the rollback, the old binary failed too: %w",
			p.title, err, backErr)
	}
	return 0, fmt.Errorf("pod %s: the new binary failed: %w; rolled back to the old binary after a total pause of %v", p.title, err,
		(pause + back).Round(time.Millisecond))
}

func (p *pod) setProgram(program string) (old string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	old, p.binary = p.binary, program
	return old
}

var errStopping = errors.New("remora dev is stopping")

// swap stops the current sidecar and waits until a new sidecar with the given binary serves all
// volumes. It returns the length of the pause even if the new sidecar fails. It takes no context,
// because it must finish even if the client disconnects.
func (i *instance) swap(program string) (pause time.Duration, err error) {
	limit := cmp.Or(i.s.cfg.HangBudget, startLimit)
	before := i.beginSwap()
	defer i.endSwap()
	over := time.After(limit)
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for begin := time.Now(); ; {
		now := i.snapshot()
		switch {
		case now.sidecarProcess == nil: // the next sidecar has not started yet
		case now.sidecarProcess == before.sidecarProcess || now.program != program:
			i.terminate(now.sidecarProcess)
		case now.allServed:
			return time.Since(begin), nil
		}
		if now.died >= maxStartFailures {
			return time.Since(begin), fmt.Errorf("the sidecar died %d times during startup: %s (log: %s)",
				now.died, now.lastOutput, i.sink.Path)
		}
		select {
		case <-i.s.stopping:
			return 0, errStopping
		case <-over:
			return time.Since(begin), fmt.Errorf("the sidecar did not serve its volumes within %v (log: %s)", limit, i.sink.Path)
		case <-tick.C:
		}
	}
}

// beginSwap marks a swap as in progress and resets the count of startup failures.
func (i *instance) beginSwap() history {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.swapping, i.died, i.lastOutput = true, 0, ""
	return i.history
}

func (i *instance) endSwap() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.swapping = false
}
