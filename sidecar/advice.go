package sidecar

import (
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/sidecar/internal/failure"
)

// withCommand appends to err the command that resolves the error, if the sidecar's mode has such a
// command.
func (c *Config) withCommand(err error) error {
	survives := func(m v1alpha1.Member) bool { return m.Votes() && !m.Witness && !m.Lost }
	var lost *failure.MajorityLostError
	switch {
	case c.Mode == ModeNode && errors.As(err, &lost) && slices.ContainsFunc(lost.Volume.Members, survives):
		return fmt.Errorf("%w: `kubectl remora accept-loss -n %s %s`", err, c.Namespace, lost.Volume.Name)
	case c.Mode != ModeDev:
	case errors.As(err, &lost) && slices.ContainsFunc(lost.Volume.Members, survives):
		return fmt.Errorf("%w: `remora dev accept-loss %s --accept-data-loss`", err, lost.Volume.Name)
	case errors.Is(err, failure.ErrRestartRequired):
		return fmt.Errorf("%w: `remora dev restart-pod %s`", err, c.Pod)
	}
	return err
}

// withCheckAdvice appends instructions for `remora check` to an error that reports corrupt or
// mismatched files. It returns other errors unchanged.
func (v *volume) withCheckAdvice(err error) error {
	var damaged *journal.DamageError
	var mismatch *journal.MismatchError
	var foreign *diskdir.NotOursError
	if !errors.Is(err, store.ErrCorrupt) && !errors.As(err, &damaged) &&
		!errors.As(err, &mismatch) && !errors.As(err, &foreign) {
		return err
	}
	dir := v.s.cfg.Disks
	for _, m := range v.binding.Object().Members {
		if m.Node == v.s.cfg.Node {
			dir = v.s.cfg.diskPath(m.Disk)
		}
	}
	return fmt.Errorf("%w; the volume's data was not modified; back up %s, run `remora check %s`, "+
		"and see docs/backup/verify-and-repair.md#check-a-disk", err, dir, dir)
}
