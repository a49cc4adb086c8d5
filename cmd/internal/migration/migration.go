// Package migration moves a PersistentVolumeClaim to another StorageClass and keeps its name. It
// implements `kubectl remora migrate`, and runs with the user's own permissions.
package migration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/internal/backoff"
)

const (
	pollEvery   = 500 * time.Millisecond
	reportEvery = 15 * time.Second // without a terminal
)

// Migration moves one claim from its PersistentVolume (PV), the source, to a new one, the target.
//
//  1. Fencing: the source gets the reclaim policy Retain, and is reserved for a temporary claim. The
//     user's claim becomes Lost, so no pod can mount it, but nothing can recreate it either.
//  2. Copying: a pod mounts the source read-only, and fills the target through a second temporary claim.
//  3. Comparing: another pod mounts both again, read-only, and compares them.
//  4. Swapping: the target is reserved for the claim's name, and the claim is deleted and recreated.
//  5. Done: the source stays Released until the user deletes it, or rolls back to it.
//
// The invariants are:
//
//   - The claim's name is never bound to the target before the comparison has succeeded, nor to the
//     source between the fence and a cancellation or rollback.
//   - While the claim does not exist, a complete volume is reserved for its name. A claim that another
//     client creates, such as the StatefulSet controller, is bound to that volume whatever its class.
//   - A PV with complete data has the policy Retain whenever the user's claim is not bound to it.
//
// A Migration has no memory. Each step is one write, derived from the record on the source and from
// the objects that it names, so the process may be killed at any time.
type Migration struct {
	Client client.Client
	// LastLine returns the last line of the log of a pod's container.
	LastLine func(ctx context.Context, pod, container string) (string, error)
	// System returns the namespace in which Remora is installed.
	System func(context.Context) (string, error)
	Out    io.Writer

	Namespace, Claim string
	// Timeout limits each wait, except that for a running copy or comparison.
	Timeout time.Duration
}

// Request describes the target of a migration, and the pods that fill it.
type Request struct {
	Class string
	Size  resource.Quantity // zero means the capacity of the claim
	Image string            // empty means the image of the installed node plugin
	Node  string            // empty lets the scheduler choose
}

// step is what to do next: a write, or else a wait.
type step struct {
	text    string // describes the write once it has succeeded, or the wait
	write   func(context.Context) error
	running bool // the wait is for a running pod, and has no timeout
	last    bool
	fails   error // is returned after the write
}

func wait(format string, args ...any) *step { return &step{text: fmt.Sprintf(format, args...)} }

func write(do func(context.Context) error, format string, args ...any) *step {
	return &step{text: fmt.Sprintf(format, args...), write: do}
}

// Run migrates the claim, or continues an interrupted migration.
func (m *Migration) Run(ctx context.Context, r Request) error {
	s, err := m.find(ctx)
	switch {
	case err != nil:
		return err
	case s == nil:
		if s, err = m.begin(ctx, r); s == nil || err != nil {
			return err
		}
	case s.Phase == canceling || s.Phase == rollingBack:
		return s.unfinished()
	case s.Class != r.Class || !r.Size.IsZero() && !r.Size.Equal(s.Size):
		return fmt.Errorf("claim %s is already being migrated to class %s with size %s; fix: continue with %s, or run %s first",
			m.Claim, s.Class, &s.Size, s.resumeCommand(), m.command("--cancel"))
	default:
		m.print("continuing the migration of claim %s to class %s", m.Claim, s.Class)
		if image, node := cmp.Or(r.Image, s.Image), cmp.Or(r.Node, s.Node); image != s.Image || node != s.Node {
			s.Image, s.Node = image, node
			if err := s.save(ctx); err != nil {
				return err
			}
		}
	}
	if err := m.drive(ctx, s); err != nil || s.Phase == done {
		return err
	}
	return errors.New("another command has canceled the migration")
}

// Cancel ends an unfinished migration, and gives the source back to the claim.
func (m *Migration) Cancel(ctx context.Context) error {
	s, err := m.find(ctx)
	switch {
	case err != nil:
		return err
	case s == nil:
		m.print("claim %s has no unfinished migration; to undo a finished one, use --rollback", m.Claim)
		return nil
	case s.Phase == rollingBack:
		return s.unfinished()
	case s.Phase == swapping && (s.claim == nil || s.claim.UID != s.Original.UID || s.claim.DeletionTimestamp != nil):
		return fmt.Errorf("it is too late to cancel, because claim %s is already being replaced; fix: finish with %s, and "+
			"then run %s", m.Claim, s.resumeCommand(), m.command("--rollback "+s.source.Name))
	}
	if s.Phase != canceling {
		s.Phase = canceling
		if err := s.save(ctx); err != nil {
			return err
		}
	}
	return m.drive(ctx, s)
}

// Rollback binds the claim to the source of a finished migration again. The target is retained, with
// everything that was written since.
func (m *Migration) Rollback(ctx context.Context, source string) error {
	s, err := m.find(ctx)
	switch {
	case err != nil:
		return err
	case s != nil && (s.Phase != rollingBack || s.source.Name != source):
		return s.unfinished()
	case s == nil:
		if s, err = m.beginRollback(ctx, source); s == nil || err != nil {
			return err
		}
	}
	return m.drive(ctx, s)
}

// drive takes steps until the migration has ended or cannot continue.
func (m *Migration) drive(ctx context.Context, s *state) error {
	var reported time.Time
	for progressed := time.Now(); ; {
		next, err := s.next(ctx)
		switch {
		case err != nil:
		case next.write != nil:
			if err = next.write(ctx); err == nil {
				m.print("%s", next.text)
				if next.last || next.fails != nil {
					return next.fails
				}
				progressed, reported = time.Now(), time.Now()
			} else if apierrors.IsConflict(err) && time.Since(progressed) < m.Timeout {
				err = nil
			}
		case !next.running && time.Since(progressed) > m.Timeout:
			err = fmt.Errorf("timed out after %v %s", m.Timeout, next.text)
		default:
			if next.running {
				progressed = time.Now()
			}
			if line := progress.From(ctx); line != nil {
				line.SetPhase(next.text)
			} else if time.Since(reported) >= reportEvery {
				m.print("%s", next.text)
				reported = time.Now()
			}
			backoff.Sleep(ctx, pollEvery)
		}
		if err == nil {
			err = s.read(ctx)
		}
		if err = cmp.Or(ctx.Err(), err); err != nil {
			return s.interrupted(err)
		}
	}
}

// interrupted adds the ways to proceed to the error that has stopped a migration.
func (s *state) interrupted(err error) error {
	if errors.Is(err, context.Canceled) {
		err = errors.New("interrupted")
	}
	ways := "To continue: " + s.resumeCommand()
	if s.Phase == fencing || s.Phase == copying || s.Phase == comparing {
		ways += "\nTo use the claim as it was: " + s.command("--cancel")
	}
	return fmt.Errorf("%w\nPersistentVolume %s still has the original data.\n%s", err, s.source.Name, ways)
}

func (s *state) unfinished() error {
	return fmt.Errorf("claim %s has an unfinished migration, in phase %s; fix: first run %s", s.Claim, s.Phase, s.resumeCommand())
}

func (s *state) resumeCommand() string {
	switch s.Phase {
	case canceling:
		return s.command("--cancel")
	case rollingBack:
		return s.command("--rollback " + s.source.Name)
	}
	return s.command("--to " + s.Class)
}

func (m *Migration) command(flags string) string {
	return fmt.Sprintf("kubectl remora migrate -n %s %s %s", m.Namespace, m.Claim, flags)
}

func (m *Migration) print(format string, args ...any) { fmt.Fprintf(m.Out, format+"\n", args...) }
