package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/dev"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/tiering/inventory"
)

func keyCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "key", Short: "Make a recovery key, and get the keys of volumes back with it",
		Args: none, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(keyNewCommand(), keyRecoverCommand())
	return cmd
}

func keyFile(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("%s needs one file, that of the private key:\n%s", cmd.Name(), cmd.Example)
	}
	return nil
}

func keyNewCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "new FILE",
		Short: "Make a recovery key",
		Long: `Make a recovery key: write its private half to FILE, and print its public half (docs/recovery.md).

The public half goes into spec.bucket.recoveryKey of a VolumeClass. Keep FILE outside the cluster and the
bucket: with it, the bucket is enough to restore every volume of that class.`,
		Example: "  remora key new recovery.key",
		Args:    keyFile,
		RunE: func(cmd *cobra.Command, args []string) error {
			public, text, err := recoverykey.Generate()
			if err != nil {
				return err
			}
			f, err := os.OpenFile(args[0], os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if errors.Is(err, os.ErrExist) {
				return fmt.Errorf("%s exists, and a key is never replaced: take another name", args[0])
			} else if err != nil {
				return err
			}
			_, err = f.Write(text)
			if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
				return errors.Join(err, os.Remove(args[0]))
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), public)
			return err
		},
	}
}

func keyRecoverCommand() *cobra.Command {
	var from origin
	cmd := &cobra.Command{
		Use:   "recover FILE",
		Short: "Get the keys of volumes out of the bucket, with a recovery key",
		Long: `Get the keys of volumes out of the bucket, with the recovery key in FILE, and print where they are.

They go into DIR, where remora dev finds them for the annotation from. Each is also a --key for remora restore,
snapshot and bucket. For a cluster's bucket, end the URL with /tenant/NAMESPACE.`,
		Example: "  remora key recover recovery.key --bucket https://HOST/BUCKET --dir /var/tmp/new",
		Args:    keyFile,
		RunE: func(cmd *cobra.Command, args []string) error {
			return from.recoverKeys(cmd.Context(), cmd.OutOrStdout(), args[0])
		},
	}
	from.bucketFlags(cmd, "the `DIR` of remora dev that gets the keys; made if missing")
	return cmd
}

func (o *origin) recoverKeys(ctx context.Context, out io.Writer, file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	private, err := recoverykey.ParsePrivate(text)
	if err != nil {
		return fmt.Errorf("%s %w", file, err)
	}
	b, err := o.open(ctx)
	if err != nil {
		return err
	}
	keys, failed := inventory.Recover(ctx, b, private)
	if len(keys) == 0 && failed == nil {
		return fmt.Errorf("%s has no key for %s: is that the recoveryKey of the class? "+
			"For a cluster's bucket, end the URL with /tenant/NAMESPACE", o.url, private.Public())
	}
	for _, id := range slices.Sorted(maps.Keys(keys)) {
		k := keys[id]
		if !volumeName.MatchString(k.Tenant) || !volumeName.MatchString(k.Volume) {
			failed = errors.Join(failed, fmt.Errorf("the key of volume %s has names that no volume has", id))
			continue
		}
		dir := dev.KeysDir(o.dir, k.Tenant)
		path := filepath.Join(dir, fmt.Sprintf("%s@%s.key", k.Volume, id))
		err := cmp.Or(os.MkdirAll(o.dir, 0o755), os.MkdirAll(dir, 0o700),
			dev.WriteSecret(path, fmt.Appendf(nil, "%x\n", k.Key)))
		if err != nil {
			return err
		}
		fmt.Fprintln(out, path)
	}
	return failed
}
