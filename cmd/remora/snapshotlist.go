package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/snapshotcli"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// listed is the output of `remora snapshot list -o json`.
type listed struct {
	Volume    string  `json:"volume"` // namespace and name at the time of the newest snapshot
	Snapshots []entry `json:"snapshots"`
	// Log lists the time ranges in which any point in time can be restored.
	Log []restore.Window `json:"log,omitempty"`
}

// entry describes one snapshot from the volume's catalog.
type entry struct {
	Number pack.Number `json:"number"`
	Phase  pack.Phase  `json:"phase"`
	Time   time.Time   `json:"time"`
	Bytes  int64       `json:"bytes"` // size of the content
	Sent   int64       `json:"sent"`  // bytes uploaded for this snapshot

	Automatic bool `json:"automatic,omitempty"` // taken for cold data or log shipping
	Pinned    bool `json:"pinned,omitempty"`    // needed by a restore or a volume
	Paged     bool `json:"paged,omitempty"`     // has a paged manifest, which older releases cannot read

	Name     string `json:"name,omitempty"`
	Schedule string `json:"schedule,omitempty"`
	Error    string `json:"error,omitempty"` // why a waiting snapshot is not uploaded yet
}

func entryOf(s *pack.Snapshot) entry {
	return entry{s.Number, s.Phase, s.Time, s.Bytes, s.Sent, s.Automatic, len(s.PinsAt(time.Now())) > 0,
		s.Paged, s.Name, s.Schedule, ""}
}

const outputUsage = "output `FORMAT`: text or json"

func checkOutput(output string) error {
	if output != "text" && output != "json" {
		return fmt.Errorf("-o %s: unknown output format; allowed: text, json", output)
	}
	return nil
}

func writeJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

func snapshotListCommand() *cobra.Command {
	var from groupFlags
	help := snapshotcli.Help{
		Long: `List the snapshots of a volume in the bucket, oldest first. The volume itself need not exist anymore.
Without VOLUME, list the snapshot groups of the namespace, which needs no key.

SENT is the amount uploaded for a snapshot, which excludes data that earlier snapshots contain.
A "waiting" snapshot is on the node's disk and gets its number when it is uploaded. An "unfinished"
snapshot is being uploaded from elsewhere, or its upload was abandoned; in that case the next
snapshot reuses the uploaded data.`,
		Example: `  remora snapshot list
  remora snapshot list data-db-0
  remora snapshot list data-db-0 --key data-db-0.key --bucket https://HOST/BUCKET`,
	}
	cmd := snapshotcli.ListCommand(help, from.printList)
	from.flags(cmd, dirUsage)
	from.namespaceFlag(cmd)
	return cmd
}

// printList prints the snapshots of a volume, or the snapshot groups if volume is empty.
func (g *groupFlags) printList(cmd *cobra.Command, volume string, asJSON bool) error {
	if volume == "" && (g.key != "" || g.id != "") {
		return oneName("volume", "data-db-0")(cmd, nil)
	} else if volume == "" {
		return g.listGroups(cmd, asJSON)
	}
	name, _, err := parseSnapshot(g.qualify(volume))
	if err != nil {
		return err
	}
	all, err := g.listWithWaiting(cmd.Context(), name)
	if err != nil {
		if err = fmt.Errorf("snapshots of %s: %w", name, err); len(all.Snapshots) == 0 {
			return err
		}
	}
	if asJSON {
		return errors.Join(err, writeJSON(cmd.OutOrStdout(), all))
	}
	return errors.Join(err, writeList(cmd.OutOrStdout(), name, all), writeWindows(cmd.OutOrStdout(), all.Log))
}

// listWithWaiting lists the snapshots in the bucket and those waiting for upload. If the bucket
// fails, it returns the waiting snapshots along with the error.
func (o *sourceFlags) listWithWaiting(ctx context.Context, name string) (listed, error) {
	waiting := o.waiting(ctx, name)
	// Waiting snapshots suggest that the bucket is unavailable, so use a short timeout.
	if len(waiting) > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
	}
	all, err := o.list(ctx, name)
	if len(waiting) > 0 && errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("the bucket is not responding, so only snapshots waiting for upload are listed: %w", err)
	}
	for _, s := range waiting {
		e := entry{Phase: snapshot.Waiting, Name: s.Name, Time: s.Time, Error: s.Error}
		i := slices.IndexFunc(all.Snapshots, func(e entry) bool { return e.Name == s.Name && e.Time.Equal(s.Time) })
		if i < 0 {
			all.Snapshots = append(all.Snapshots, e)
		} else if all.Snapshots[i].Phase == pack.Uploading {
			all.Snapshots[i] = e
		}
	}
	return all, err
}

func (o *sourceFlags) list(ctx context.Context, name string) (listed, error) {
	all := listed{Volume: name, Snapshots: []entry{}}
	source, err := o.source(ctx, name)
	if err != nil {
		return all, err
	}
	c, err := source.Catalogue(ctx)
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return all, nil
	}
	if err != nil {
		return all, err
	}
	all.Volume = c.Volume
	for i := range c.Snapshots {
		all.Snapshots = append(all.Snapshots, entryOf(&c.Snapshots[i]))
	}
	all.Log, err = restore.WindowsWithAbandoned(ctx, source, c)
	return all, err
}

func writeList(w io.Writer, name string, all listed) error {
	if len(all.Snapshots) == 0 {
		_, err := plain.Fprintf(w, "There are no snapshots of %s. To create one: remora snapshot create %s\n", name, name)
		return err
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "SNAPSHOT\tTIME\tSTATE\tCONTENT\tSENT\tNAME")
	for _, s := range all.Snapshots {
		content, sent := "-", "-"
		if s.Phase == pack.Stored {
			content, sent = mebibytes(s.Bytes), mebibytes(s.Sent)
		}
		id := s.Name
		if s.Number != 0 {
			id = fmt.Sprint(uint64(s.Number))
		}
		plain.Fprintf(t, "%s@%s\t%s\t%s\t%s\t%s\t%s\n", name, id, s.Time.Local().Format(time.DateTime), s.state(),
			content, sent, cmp.Or(s.Name, "-"))
	}
	return t.Flush()
}

// state returns the text for the STATE column.
func (e *entry) state() string {
	text := string(e.Phase)
	if e.Phase == pack.Uploading {
		text = "unfinished"
	}
	if e.Automatic {
		text += ",automatic"
	}
	if e.Pinned {
		text += ",pinned"
	}
	return text
}
