package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/internal/shell"
	"github.com/remora-storage/remora/tiering/bucketrepair"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// verifyReport holds the findings of `remora bucket verify`.
type verifyReport struct {
	Snapshots []restore.Verdict      `json:"snapshots"`
	Cold      *dev.ColdVerdict       `json:"cold"`
	Derived   []bucketrepair.Finding `json:"derived,omitempty"`

	inDevDir bool // the volume exists in the dev directory
}

func (r *verifyReport) corruptSnapshots() []restore.Verdict {
	return slices.DeleteFunc(slices.Clone(r.Snapshots), func(v restore.Verdict) bool { return len(v.Damage) == 0 })
}

// advice returns an error that lists the steps needed to make verification pass, or nil if it
// already passes. Steps that lose no data come first, and no deletion is suggested while such a
// step remains. c is the volume's catalog.
func (r *verifyReport) advice(name, url string, c *pack.Catalogue) error {
	corrupt := r.corruptSnapshots()
	switch {
	case slices.ContainsFunc(r.Derived, func(f bucketrepair.Finding) bool { return f.NeedsRecoveryKey }):
		return fmt.Errorf("a wrapped key is lost; run `remora bucket repair %s` with %s", name, recoveryKeyFlag)
	case slices.ContainsFunc(r.Derived, func(f bucketrepair.Finding) bool { return !f.Harmless }):
		return fmt.Errorf("derived objects are missing or corrupt; run `remora bucket repair %s`", name)
	case r.Cold != nil && r.Cold.Elsewhere:
		return fmt.Errorf("no snapshot in %s has the volume's cold data, which is probably intact elsewhere; "+
			"check the URL and its prefix, and start remora dev with the --bucket that the data was stored in", url)
	case len(corrupt) == 0 && (r.Cold == nil || len(r.Cold.Lost) == 0):
		return nil
	}
	var steps []string
	if r.Cold != nil && len(r.Cold.Lost) > 0 {
		steps = append(steps, "delete or overwrite the files named above")
	}
	steps = append(steps, r.newSnapshotStep(name))
	commands, needed := deleteCommands(name, corrupt, c)
	if len(commands) > 0 {
		steps = append(steps, "restore what you still need from the corrupt snapshots, and remove them with "+
			strings.Join(commands, ", "))
	}
	if len(needed) > 0 {
		steps = append(steps, "verify again later, because these snapshots must stay for now: "+strings.Join(needed, ", "))
	}
	return errors.New("objects are missing or corrupt; put them back from a backup or from older object " +
		"versions. Only if you have neither: " + strings.Join(steps, ", then "))
}

// newSnapshotStep explains how to store a state that depends on no earlier object. A shipped log
// continues from that state.
func (r *verifyReport) newSnapshotStep(name string) string {
	step := fmt.Sprintf("run `remora snapshot create --full %s`", name)
	if r.inDevDir {
		return step
	}
	return step + " if the volume still exists (in a cluster: `kubectl remora snapshot create --full CLAIM`)"
}

// deleteCommands returns the commands that delete the corrupt snapshots, which depend on their pins.
// needed describes the snapshots that have no command, because deleting them would fail or take
// intact data from a volume.
func deleteCommands(name string, corrupt []restore.Verdict, c *pack.Catalogue) (commands, needed []string) {
	for _, v := range corrupt {
		s := c.Find(v.Number)
		if s == nil {
			continue
		}
		command, user := fmt.Sprintf("`remora snapshot delete %s@%d`", name, v.Number), ""
		for _, p := range s.PinsAt(time.Now()) {
			switch group, isGroup := strings.CutPrefix(p.ID, catalogue.GroupPin); {
			case isGroup:
				namespace, _, _ := strings.Cut(c.Volume, "/")
				command = fmt.Sprintf("`remora snapshot group delete %s -n %s`", shell.Word(group), shell.Word(namespace))
			case p.ID == pack.LogPin:
				command = fmt.Sprintf("`remora snapshot delete %s@%d --force`", name, v.Number)
			case p.ID == catalogue.RepairPin:
				user = "a repair holds it until " + restore.FormatTime(p.Until.Truncate(time.Second))
			case p.Replica != "":
				user = "cold data moves from it to the new snapshot"
			default:
				user = p.For + " still reads from it"
			}
		}
		// An automatic snapshot without a log is deleted after the next snapshot anyway.
		if user != "" {
			needed = append(needed, fmt.Sprintf("@%d (%s)", v.Number, user))
		} else if !s.Automatic || s.Log != (pack.Log{}) {
			commands = append(commands, command)
		}
	}
	return commands, needed
}
