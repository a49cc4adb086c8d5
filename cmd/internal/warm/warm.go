// Package warm implements the command warm. `remora` runs it against dev mode, and `kubectl remora`
// against a cluster.
package warm

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/sidecar/status"
)

// Command returns the command without RunE. program is the command prefix to show in examples, such
// as "kubectl remora".
func Command(program string) *cobra.Command {
	return &cobra.Command{
		Use:   "warm VOLUME [PATH]",
		Short: "Download a volume's cold data before it is needed",
		Long: `Download a volume's cold data from the bucket to the disk of its pod's node, so that later reads do
not wait for the bucket (docs/backup/cold-data.md). A running pod must use the volume. A volume that
is shared across nodes or mounted remotely cannot be warmed.

PATH selects a file or a directory tree. It is relative to the volume's root, not to the pod's, and
symbolic links are not followed. A block volume can only be warmed as a whole.

The selection must fit on the disk, and within seven eighths of the class's evictAbove. It counts as
just used, so other data is evicted first and evictAfter starts again. To keep a file on disk
permanently, set its extended attribute user.remora.keep.

Press Ctrl-C to stop. Downloaded data stays on disk, and another run continues with the rest.`,
		Example: fmt.Sprintf("  %[1]s warm data-db-0\n  %[1]s warm data-db-0 reports/2026", program),
		Args: func(c *cobra.Command, args []string) error {
			if len(args) < 1 || len(args) > 2 {
				return fmt.Errorf("expected a volume and at most one path, got %d arguments; usage: %s", len(args), c.UseLine())
			}
			return nil
		},
	}
}

// Sidecars is a client for the sidecars of one namespace.
type Sidecars interface {
	// Stream sends a POST request to a pod's sidecar, and copies the response body to w as it
	// arrives. It closes the connection when ctx is canceled.
	Stream(ctx context.Context, pod, path string, w io.Writer) error
}

// Request selects the data to warm.
type Request struct {
	Pod    string
	Volume string // name of the Volume object
	Path   string // empty for the whole volume
}

// ErrStopped means that Run was canceled.
var ErrStopped = errors.New("stopped")

// Run makes a pod's sidecar download the selected data, and shows the progress on out.
func Run(ctx context.Context, s Sidecars, r Request, out io.Writer) error {
	lines := &response{display: newDisplay(out)}
	err := s.Stream(ctx, r.Pod, "/warm?"+url.Values{"volume": {r.Volume}, "path": {r.Path}}.Encode(), lines)
	lines.display.clear()
	last, what := lines.last, strings.TrimSpace(r.Volume+" "+r.Path)
	switch {
	case last.Finished:
		_, err = plain.Fprintf(out, "%s: %s\n", what, lines.display.summary(last))
		return err
	case ctx.Err() != nil:
		err = fmt.Errorf("%w after downloading %s, which stays on disk; run the command again to continue",
			ErrStopped, status.FormatBytes(last.Downloaded))
	case last.Error != "":
		err = errors.New(plain.Line(last.Error))
	case lines.received || err == nil:
		err = fmt.Errorf("lost the connection to pod %s: %w; run the command again to continue",
			r.Pod, cmp.Or(err, io.ErrUnexpectedEOF))
	default:
		err = fmt.Errorf("pod %s: %w", r.Pod, err)
	}
	return fmt.Errorf("warm %s: %w", r.Volume, err)
}

// response is an io.Writer that decodes and displays the lines of the sidecar's response.
type response struct {
	display  *display
	partial  []byte
	last     status.Warming
	received bool
}

func (r *response) Write(p []byte) (int, error) {
	r.partial = append(r.partial, p...)
	for {
		line, rest, complete := bytes.Cut(r.partial, []byte("\n"))
		if !complete {
			return len(p), nil
		}
		if err := json.Unmarshal(line, &r.last); err != nil {
			return 0, fmt.Errorf("decode the sidecar's response: %w", err)
		}
		if r.partial, r.received = rest, true; !r.last.Finished && r.last.Error == "" {
			r.display.show(r.last)
		}
	}
}
