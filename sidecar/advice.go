package sidecar

import (
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// withCommand adds to an error the command that does what it advises, where this sidecar's mode has one.
func (c *Config) withCommand(err error) error {
	survives := func(m v1alpha1.Member) bool { return m.Votes() && !m.Witness && !m.Lost }
	var lost *MajorityLostError
	switch {
	case c.Mode == ModeNode && errors.As(err, &lost) && slices.ContainsFunc(lost.Volume.Members, survives):
		return fmt.Errorf("%w: `kubectl remora accept-loss -n %s %s`", err, c.Namespace, lost.Volume.Name)
	case c.Mode != ModeDev:
	case errors.As(err, &lost) && slices.ContainsFunc(lost.Volume.Members, survives):
		return fmt.Errorf("%w: `remora dev accept-loss %s --accept-data-loss`", err, lost.Volume.Name)
	case errors.Is(err, errOnlyOnce):
		return fmt.Errorf("%w: `remora dev restart-pod %s`", err, c.Pod)
	}
	return err
}
