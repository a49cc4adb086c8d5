package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/replication/check"
)

func dumpCommand() *cobra.Command {
	var cfg check.DumpConfig
	var replica string
	c := &cobra.Command{
		Use:   "dump DIR",
		Short: "Print the journal, records and metadata of offline replicas",
		Long: `Print the on-disk structures of replicas that are not in use, with one line per superblock copy,
journal frame, record or metadata key. DIR is the same as for "remora check".

Without a flag that selects what to print, the command prints superblocks, journal and records.
Users' file names are omitted unless you pass --names. A corrupt journal is printed up to the
corruption, followed by a line with its position; the exit code is then 1.`,
		Example: "  remora dump ./.remora-dev --journal\n  remora dump ./.remora-dev/nodes/node-0/default/disk-0 --meta --names",
		Args:    oneDirectory,
		RunE: func(cmd *cobra.Command, args []string) error {
			dir, err := resolve(args[0])
			if err != nil {
				return err
			}
			cfg.Dir = dir
			if replica != "" {
				if cfg.Replica, err = diskdir.ParseID(replica); err != nil {
					return fmt.Errorf("--replica: %w", err)
				}
			}
			if err := check.Dump(cmd.Context(), cfg, cmd.OutOrStdout()); err != nil {
				return fmt.Errorf("dump: %w", err)
			}
			return nil
		},
	}
	f := c.Flags()
	f.BoolVar(&cfg.Superblock, "superblock", false, "print superblocks, as JSON")
	f.BoolVar(&cfg.Journal, "journal", false, "print journal frames")
	f.BoolVar(&cfg.Records, "records", false, "print the records in the journal")
	f.BoolVar(&cfg.Meta, "meta", false, "print the metadata as of its last flush")
	f.StringVar(&replica, "replica", "", "print only the replica with this `ID`")
	f.BoolVar(&cfg.Names, "names", false, "include file names")
	f.StringVar(&cfg.KeyDir, "keys", "", "`DIR` that contains the key files, as for remora check")
	return c
}
