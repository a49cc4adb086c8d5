package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/tiering/bucketrepair"
	"github.com/remora-storage/remora/tiering/catalogue"
)

// repairFlags are the flags of `remora bucket repair`.
type repairFlags struct {
	sourceFlags
	hold        time.Duration
	recoveryKey string
	dryRun      bool
}

func bucketRepairCommand() *cobra.Command {
	var r repairFlags
	cmd := &cobra.Command{
		Use:   "repair VOLUME",
		Short: "Rebuild a volume's catalog and other derived objects from its manifests",
		Long: `Rebuild a volume's derived objects from its manifests: the catalog, the pointer from the key to the
volume, and the volume's entries in the inventory.

Only objects that are missing, corrupt or outdated are written. No manifest, pack or log segment is
deleted, and the volume may be in use. If an inventory was lost, repair each volume that it listed.

The catalog also stores the pins that protect snapshots needed by cold data and lazy restores. A
rebuilt catalog therefore pins all snapshots for the --hold period. Volumes that depend on a
snapshot pin it again when they run.`,
		Example: `  remora bucket repair data-db-0
  remora bucket repair data-db-0 --key data-db-0.key --bucket https://HOST/BUCKET`,
		Args: oneName("volume", "data-db-0"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := r.run(cmd.Context(), cmd.OutOrStdout(), args[0]); err != nil {
				return fmt.Errorf("repair %s: %w", args[0], err)
			}
			return nil
		},
	}
	r.flags(cmd, dirUsage)
	f := cmd.Flags()
	f.DurationVar(&r.hold, "hold", bucketrepair.DefaultHold,
		"keep all snapshots of a rebuilt catalog pinned for `DURATION`; 0 also ends an earlier hold")
	f.StringVar(&r.recoveryKey, "recovery-key", "",
		"public recovery `KEY` of the volume's class, used to replace a lost wrapped key")
	f.BoolVar(&r.dryRun, "dry-run", false, "report what would be repaired, without changing anything")
	return cmd
}

func (r *repairFlags) run(ctx context.Context, w io.Writer, text string) error {
	name, number, err := parseSnapshot(text)
	switch {
	case err != nil:
		return err
	case number != 0:
		return fmt.Errorf("want a volume without @N: remora bucket repair %s", name)
	case r.hold < 0:
		return fmt.Errorf("--hold %v: want 0 or a positive duration, for example 168h", r.hold)
	}
	source, err := r.source(ctx, name)
	if err != nil && !errors.Is(err, catalogue.ErrNeedsRepair) {
		return err
	}
	cfg, err := r.repairConfig(ctx, name, source)
	if err == nil && r.recoveryKey != "" {
		cfg.Key, err = r.keyToWrap(source)
	}
	if err != nil {
		return err
	}
	cfg.Hold, cfg.RecoveryKey, cfg.DryRun = r.hold, r.recoveryKey, r.dryRun
	findings, err := bucketrepair.Run(ctx, cfg)
	r.write(w, name, findings)
	switch {
	case errors.Is(err, catalogue.ErrNoSnapshot):
		return r.withURLHint(err)
	case err != nil:
		return err
	case slices.ContainsFunc(findings, func(f bucketrepair.Finding) bool { return f.NeedsRecoveryKey }):
		return errors.New("a wrapped key is lost; run the command again with " + recoveryKeyFlag)
	case len(findings) == 0:
		plain.Fprintf(w, "%s: nothing to repair; remora bucket verify checks the snapshots themselves\n", name)
	}
	return nil
}

const recoveryKeyFlag = "--recovery-key and the spec.bucket.recoveryKey of the volume's class"

func (r *repairFlags) write(w io.Writer, name string, findings []bucketrepair.Finding) {
	for _, f := range findings {
		outcome := "repaired"
		if f.NeedsRecoveryKey {
			outcome = "NOT repaired"
		} else if r.dryRun {
			outcome = "would repair"
		}
		plain.Fprintf(w, "%s: %s %s (%s)\n", name, outcome, f.Object, f.Problem)
		if len(f.WithoutManifest) > 0 {
			plain.Fprintf(w, "%s: snapshots %v have packs but no manifest, and count as deleted; to recover one, put "+
				"its manifest back and repeat the repair before %s\n", name, f.WithoutManifest,
				time.Now().Add(r.hold+catalogue.Grace/2).Format(time.DateTime))
		}
		if f.Unfinished != 0 {
			plain.Fprintf(w, "%s: snapshot %d has packs but no manifest, and counts as an unfinished upload; if its manifest "+
				"was lost, put it back and repeat the repair before the volume's next snapshot\n", name, f.Unfinished)
		}
		switch {
		case r.dryRun:
		case strings.HasSuffix(f.Object, "/catalogue") && r.hold > 0:
			plain.Fprintf(w, "%s: all snapshots are pinned until %s; before then, start each volume whose cold data "+
				"or lazy restore depends on them\n", name, time.Now().Add(r.hold).Format(time.DateTime))
		case strings.HasPrefix(f.Object, "inventory/"):
			plain.Fprintf(w, "%s: if the inventory was lost, repair the other volumes of the namespace, too\n", name)
		}
	}
}

func (r *repairFlags) keyToWrap(source *catalogue.Client) ([]byte, error) {
	if _, err := recoverykey.ParsePublic(r.recoveryKey); err != nil {
		return nil, fmt.Errorf("--recovery-key %w", err)
	}
	if source.Keys == nil {
		return nil, errors.New("--recovery-key: the volume is not encrypted, so it has no key to wrap; omit the flag")
	}
	return r.rawKey()
}

// repairConfig returns the repair configuration for the volume that source reads.
func (o *sourceFlags) repairConfig(ctx context.Context, name string, source *catalogue.Client,
) (bucketrepair.Config, error) {
	known, err := dev.Lookup(ctx, o.dir, name)
	return bucketrepair.Config{Source: source, Tenant: known.Namespace, Name: known.Name,
		Hold: bucketrepair.DefaultHold,
		// In a cluster's bucket, the inventory lists every volume.
		InInventory: strings.HasSuffix(o.url, "/tenant/"+known.Namespace),
	}, err
}

// withURLHint adds a hint to an error that a wrong bucket URL could have caused.
func (o *sourceFlags) withURLHint(err error) error {
	return fmt.Errorf("%w; if the volume should have snapshots, check the bucket's URL and its prefix: %s", err, o.url)
}
