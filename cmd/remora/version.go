package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal/sealfs"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/transport"
	"github.com/remora-storage/remora/internal/version"
	"github.com/remora-storage/remora/tiering/pack"
)

// format is an on-disk or wire format, with the versions that this binary reads and writes.
type format struct {
	Name   string `json:"name"`
	Reads  string `json:"reads"`
	Writes string `json:"writes"`
}

// formats returns all on-disk, bucket and wire formats. docs/architecture.md links to their
// specifications.
func formats() []format {
	same := func(name string, v any) format { return format{name, fmt.Sprint(v), fmt.Sprint(v)} }
	return []format{
		same("superblock", diskdir.FormatVersion),
		same("disk directory", fmt.Sprintf("%v to %v", diskdir.FormatSealsInMetadata, diskdir.NewestFormat)),
		same("journal", journal.FormatVersion),
		same("record", record.FormatVersion),
		same("metadata", meta.FormatVersion),
		{"store (Pebble)", fmt.Sprintf("%d to %d", uint64(store.OldestFormat), uint64(store.NewestFormat)), fmt.Sprint(uint64(store.FormatVersion))},
		same("sealed file", sealfs.FormatVersion),
		same("bucket", pack.FormatVersion),
		same("catalog with standby", pack.SiteFormatVersion),
		same("paged manifest", pack.PagedFormatVersion),
		same("catalog with paged manifest", pack.PagedCatalogVersion),
		same("between sidecars", strings.Join(transport.Protocols(), ", ")),
		same("Kubernetes API", v1alpha1.Group+"/"+v1alpha1.Version),
	}
}

func versionCommand() *cobra.Command {
	var output string
	c := &cobra.Command{
		Use:     "version",
		Short:   "Show the version, commit and supported data formats",
		Example: "  remora version\n  remora version -o json",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch output {
			case "text":
				_, err := fmt.Fprint(cmd.OutOrStdout(), versionText())
				return err
			case "json":
				e := json.NewEncoder(cmd.OutOrStdout())
				e.SetIndent("", "  ")
				return e.Encode(struct {
					version.Info
					Formats []format `json:"formats"`
				}{version.Read(), formats()})
			}
			return fmt.Errorf("-o %s: unknown output format; allowed: text, json", output)
		},
	}
	c.Flags().StringVarP(&output, "output", "o", "text", "output `FORMAT`: text or json")
	return c
}

// versionText returns the human-readable output of `remora version`.
func versionText() string {
	var b strings.Builder
	i := version.Read()
	fmt.Fprintf(&b, "remora %s\n%s %s\n\n", i, i.Go, i.Platform)
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "FORMAT\tREADS\tWRITES")
	for _, f := range formats() {
		fmt.Fprintf(t, "%s\t%s\t%s\n", f.Name, f.Reads, f.Writes)
	}
	_ = t.Flush() // writes to a strings.Builder cannot fail
	return b.String()
}
