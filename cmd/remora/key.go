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

	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/tiering/inventory"
)

func keyCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "key", Short: "Create a recovery key, or recover volume keys with it",
		Args: noArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(keyNewCommand(), keyRecoverCommand())
	return cmd
}

func keyFile(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("%s needs one argument, the private key file:\n%s", cmd.Name(), cmd.Example)
	}
	return nil
}

func keyNewCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "new FILE",
		Short: "Create a recovery key",
		Long: `Create a recovery key pair, write the private key to FILE, and print the public key (docs/operate/security.md#the-recovery-key).

Put the public key into spec.bucket.recoveryKey of a VolumeClass. Keep FILE outside the cluster and
the bucket: anyone who has FILE and the bucket can restore every volume of that class.`,
		Example: "  remora key new recovery.key",
		Args:    keyFile,
		RunE: func(cmd *cobra.Command, args []string) error {
			public, text, err := recoverykey.Generate()
			if err != nil {
				return err
			}
			f, err := os.OpenFile(args[0], os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if errors.Is(err, os.ErrExist) {
				return fmt.Errorf("%s already exists, and a key is never overwritten; choose another file name", args[0])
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
	var from sourceFlags
	cmd := &cobra.Command{
		Use:   "recover FILE",
		Short: "Recover volume keys from the bucket with a recovery key",
		Long: `Recover volume keys from the bucket with the private recovery key in FILE, and print their paths.

The keys are written to the dev directory, where "remora dev" finds them when it restores a volume
for the "from" annotation. You can also pass each key file as --key to "remora restore",
"remora snapshot" and "remora bucket". For a cluster's bucket, end the URL with /tenant/NAMESPACE.`,
		Example: "  remora key recover recovery.key --bucket https://HOST/BUCKET --dir /var/tmp/new",
		Args:    keyFile,
		RunE: func(cmd *cobra.Command, args []string) error {
			return from.recoverKeys(cmd.Context(), cmd.OutOrStdout(), args[0])
		},
	}
	from.bucketFlags(cmd, "dev directory `DIR` to write the keys to; created if missing")
	return cmd
}

func (o *sourceFlags) recoverKeys(ctx context.Context, out io.Writer, file string) error {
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
		return fmt.Errorf("%s has no key for %s; check that this is the recoveryKey of the class. "+
			"For a cluster's bucket, end the URL with /tenant/NAMESPACE", o.url, private.Public())
	}
	for _, id := range slices.Sorted(maps.Keys(keys)) {
		k := keys[id]
		if !volumeName.MatchString(k.Tenant) || !volumeName.MatchString(k.Volume) {
			failed = errors.Join(failed, fmt.Errorf("the key of volume %s has an invalid namespace or volume name", id))
			continue
		}
		dir := dev.KeysDir(o.dir, k.Tenant)
		path := filepath.Join(dir, fmt.Sprintf("%s@%s.key", k.Volume, id))
		err := cmp.Or(os.MkdirAll(o.dir, 0o755), os.MkdirAll(dir, 0o700),
			dev.WriteSecret(path, fmt.Appendf(nil, "%x\n", k.Key)))
		if err != nil {
			return err
		}
		plain.Fprintf(out, "%s\n", path)
	}
	return failed
}
