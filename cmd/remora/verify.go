package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/internal/plain"
)

var errDiffer = errors.New("verification failed, for the reason above. While a replica is being added or replaced, " +
	"repeat it once remora status shows all in sync; otherwise see docs/operate/replication.md")

func verifyCommand() *cobra.Command {
	var dir, output string
	var scrub bool
	cmd := &cobra.Command{
		Use:   "verify VOLUME",
		Short: "Compare the replicas of a volume in a running remora dev",
		Long: `Compare the replicas of a volume in a running "remora dev". The volume stays in use.

Every replica computes a digest of all metadata and all block checksums at the same log position.
With --scrub, each replica also reads all content from its disk, verifies the checksums, and repairs
corrupt blocks from another replica.

The exit code is 1 if the digests differ, a replica does not respond, or a corrupt block cannot be
repaired. To check replicas that are not in use, run "remora check".`,
		Example: "  remora verify data-db-0 --dir ./.remora-dev\n  remora verify data-db-0 --scrub",
		Args:    oneName("volume", "data-db-0"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if output != "text" && output != "json" {
				return fmt.Errorf("-o %s: unknown output format; allowed: text, json", output)
			}
			v, err := dev.Verify(cmd.Context(), dir, args[0], scrub)
			if err != nil {
				return fmt.Errorf("verify %s: %w", args[0], err)
			}
			if err := writeVerdict(cmd.OutOrStdout(), &v, output); err != nil {
				return err
			}
			if !v.Same {
				return errDiffer
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&dir, "dir", defaultDir, runningDirUsage)
	cmd.Flags().StringVarP(&output, "output", "o", "text", "output `FORMAT`: text or json")
	cmd.Flags().BoolVar(&scrub, "scrub", false, "also read all content of all replicas and repair corrupt blocks")
	return cmd
}

func writeVerdict(w io.Writer, v *dev.Verdict, output string) error {
	if output == "json" {
		e := json.NewEncoder(w)
		e.SetIndent("", "  ")
		return e.Encode(v)
	}
	for _, r := range v.Replicas {
		plain.Fprintf(w, "replica %s index %d digest %s", r.Replica, v.Index, orNone(r.Digest))
		if s := r.Scrubbed; s != nil {
			plain.Fprintf(w, " scrubbed %d MiB, %d bad blocks, %d healed", s.Bytes>>20, s.Bad, s.Healed)
			if s.Cached != "" {
				plain.Fprintf(w, " (possibly read from the page cache instead of the disk: %s)", s.Cached)
			}
		}
		if r.Err != "" {
			plain.Fprintf(w, " error: %s", r.Err)
		}
		fmt.Fprintln(w)
	}
	_, err := plain.Fprintf(w, "%d replicas: %s\n", len(v.Replicas), verdict(v))
	return err
}

// verdict summarizes a comparison. It distinguishes replicas that differ from replicas that did not
// respond, because a replica that is being replaced is no cause for alarm.
func verdict(v *dev.Verdict) string {
	if v.Same && len(v.Replicas) == 1 {
		return "there is nothing to compare"
	}
	if v.Same {
		return "the replicas are the same"
	}
	answers, digests := 0, map[string]bool{}
	for _, r := range v.Replicas {
		if r.Err == "" && r.Digest != "" {
			answers++
			digests[r.Digest] = true
		}
	}
	switch {
	case len(digests) > 1:
		return "NOT the same"
	case answers > 1:
		return fmt.Sprintf("only %d responded, and their digests match", answers)
	}
	return fmt.Sprintf("only %d with a digest: there is nothing to compare until the others are rebuilt or back online",
		answers)
}

func orNone(digest string) string {
	if digest == "" {
		return "none"
	}
	return digest
}
