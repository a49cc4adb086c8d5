package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/internal/replication/check"
)

// errFindings makes `remora check` exit with status 1 after it has printed its findings.
var errFindings = errors.New("a replica is corrupt or could not be checked: see the findings above, and docs/backup/verify-and-repair.md#check-a-disk")

func checkCommand() *cobra.Command {
	var cfg check.Config
	var output string
	var verbose bool
	c := &cobra.Command{
		Use:   "check DIR",
		Short: "Check offline replicas for corruption",
		Long: `Check every replica under DIR for corruption. The replicas must not be in use.

The command verifies the checksums of superblocks, journal, metadata, references and content, and
checks that they are consistent with each other. It changes nothing. DIR may be a replica directory,
a disk directory (disk-N), a tenant's directory on a node, a node's directory, or the directory of a
stopped "remora dev".

Each finding is printed on one line, followed by advice. The exit code is 1 if there is any finding.
A crash or power loss alone does not cause findings.

For a block-backed volume, the command also runs "e2fsck -fn" or "xfs_repair -n" on a view of the disk.
This requires root, /dev/fuse and a loop device. It is skipped for a raw device, and if it needs
blocks that the replica does not have locally.`,
		Example: "  remora check ./.remora-dev\n  remora check /var/lib/remora/default/disk-0 --keys /etc/remora/keys",
		Args:    oneDirectory,
		RunE: func(cmd *cobra.Command, args []string) error {
			if output != "text" && output != "json" {
				return fmt.Errorf("-o %s: unknown output format; allowed: text, json", output)
			}
			dir, err := resolve(args[0])
			if err != nil {
				return err
			}
			cfg.Dir = dir
			report, err := check.Run(cmd.Context(), cfg)
			if err != nil {
				return fmt.Errorf("check: %w", err)
			}
			if err := writeReport(cmd.OutOrStdout(), &report, output, verbose); err != nil {
				return err
			}
			if report.Bad() {
				return errFindings
			}
			return nil
		},
	}
	f := c.Flags()
	f.StringVarP(&output, "output", "o", "text", "output `FORMAT`: text or json")
	f.StringVar(&cfg.KeyDir, "keys", "", "`DIR` that contains the key files, as <volume>.key or <volume>@<ID>.key, in "+
		"DIR/<tenant> or DIR (default: the keys in the dev directory)")
	f.IntVar(&cfg.MaxFindings, "max", 0,
		"maximum number of findings to print per replica; further findings are only counted (default 1000)")
	f.BoolVarP(&verbose, "verbose", "v", false, "also print informational notes and replica statistics")
	return c
}

// resolve returns dir as an absolute path without symbolic links, because a replica's real path
// determines which disk directory it belongs to.
func resolve(dir string) (string, error) {
	abs, err := filepath.Abs(dir)
	if err == nil {
		abs, err = filepath.EvalSymlinks(abs)
	}
	return abs, err
}

func writeReport(w io.Writer, r *check.Report, output string, verbose bool) error {
	if output == "json" {
		e := json.NewEncoder(w)
		e.SetIndent("", "  ")
		return e.Encode(r)
	}
	for _, f := range r.Findings {
		if _, err := plain.Fprintf(w, "%v\n", f); err != nil {
			return err
		}
	}
	for _, advice := range r.Advice() {
		if _, err := fmt.Fprintln(w, "advice:", advice); err != nil {
			return err
		}
	}
	if verbose {
		for _, n := range r.Notes {
			plain.Fprintf(w, "note: %v\n", n)
		}
		for _, p := range r.Replicas {
			plain.Fprintf(w, "note: %s: volume %s, index %d (checkpoint %d), %d inodes, %d blobs, %d blocks\n",
				p.Path, p.Volume, p.Index, p.Checkpoint, p.Inodes, p.Blobs, p.Blocks)
		}
	}
	_, err := fmt.Fprintln(w, r.Summary())
	return err
}
