package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/connect"
	"github.com/remora-storage/remora/tiering/bucket/emulated"
	"github.com/remora-storage/remora/tiering/bucketrepair"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// sourceFlags locates a volume's snapshots in a bucket. The volume itself need not exist anymore.
type sourceFlags struct {
	dir, bucket, key, id string // flag values
	url, keyFile, tenant string // set by the methods source and open
}

const dirUsage = "dev directory `DIR` that holds or held the volume"

func (o *sourceFlags) bucketFlags(cmd *cobra.Command, dir string) {
	f := cmd.Flags()
	f.StringVar(&o.dir, "dir", defaultDir, dir)
	f.StringVar(&o.bucket, "bucket", "",
		"`URL` of the bucket, see docs/backup/bucket.md (default: the bucket of the remora dev running on --dir)")
}

func (o *sourceFlags) flags(cmd *cobra.Command, dir string) {
	o.bucketFlags(cmd, dir)
	f := cmd.Flags()
	f.StringVar(&o.id, "id", "",
		"volume `ID` as shown by remora bucket ls; needed for an unencrypted volume that no longer exists")
	f.StringVar(&o.key, "key", "", "`FILE` that contains the volume's key (default: the key in --dir)")
}

var volumeName = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$`)

// parseSnapshot parses VOLUME[@N]. The returned number is 0 if @N is absent.
func parseSnapshot(text string) (string, pack.Number, error) {
	name, n, ok := strings.Cut(text, "@")
	if !volumeName.MatchString(name) {
		return "", 0, fmt.Errorf("volume %q: want a name as `remora status` prints it, for example data-db-0", name)
	}
	if !ok {
		return name, 0, nil
	}
	number, err := pack.ParseNumber(n)
	if err != nil {
		return "", 0, fmt.Errorf("%w, as in %s@1", err, name)
	}
	return name, number, nil
}

// source returns a catalog client for the named volume. It identifies the volume by --id, by its
// Volume object in the dev directory, or by its key.
func (o *sourceFlags) source(ctx context.Context, name string) (*catalogue.Client, error) {
	source, err := o.identify(ctx, name)
	if source != nil {
		source.Writer = dev.WriterIn(o.dir, o.tenant, source.Volume)
	}
	return source, err
}

func (o *sourceFlags) identify(ctx context.Context, name string) (*catalogue.Client, error) {
	known, err := dev.Lookup(ctx, o.dir, name)
	if err != nil {
		return nil, err
	}
	o.keyFile, o.tenant = cmp.Or(o.key, known.Key), known.Namespace
	if o.id != "" {
		return o.byID(ctx, known)
	}
	file := o.keyFile
	if file == "" && known.UID == "" {
		return nil, fmt.Errorf("%s contains neither volume %s nor its key; pass the volume's dev directory with --dir, "+
			"its key with --key FILE, or, if it was not encrypted, its ID with --id", o.dir, name)
	}
	b, err := o.open(ctx)
	if err != nil {
		return nil, err
	}
	source := &catalogue.Client{Bucket: b, Volume: pack.Volume(known.UID)}
	if o.key == "" && known.UID != "" && known.KeyID == "" { // the volume is not encrypted
		if _, err := readCatalogue(ctx, source); !errors.Is(err, catalogue.ErrNoSnapshot) {
			return source, err
		}
		return source, nil
	}
	if file == "" {
		return nil, fmt.Errorf("the key of volume %s is not in %s; pass a backup of the key with --key FILE", name, o.dir)
	}
	if source.Keys, err = dev.ReadKey(file, known.Namespace); err != nil {
		return nil, fmt.Errorf("key of volume %s: %w", name, err)
	}
	if source.Keys.ID() == known.KeyID {
		return source, nil
	}
	if source.Volume, err = o.byKey(ctx, b, source.Keys); err != nil {
		return nil, err
	}
	return source, checkName(ctx, source, known, file+" is the key")
}

// byKey returns the ID of the volume that a key belongs to, using the key's pointer object in the
// bucket. If the pointer is missing or corrupt, byKey searches the bucket.
func (o *sourceFlags) byKey(ctx context.Context, b *bucket.Bucket, keys *seal.Keys) (pack.Volume, error) {
	id, err := restore.ByKey(ctx, b, keys)
	if !errors.Is(err, catalogue.ErrNoSnapshot) && !restore.IsDamage(err) {
		return id, err
	}
	if id, errFind := bucketrepair.FindVolume(ctx, b, keys); id != "" || errFind != nil {
		return id, errFind
	}
	return "", o.withURLHint(err)
}

// readCatalogue reads the volume's catalog. If the catalog is missing, it lists the volume's
// objects to distinguish a lost catalog from a volume without snapshots.
func readCatalogue(ctx context.Context, source *catalogue.Client) (*pack.Catalogue, error) {
	c, err := source.Catalogue(ctx)
	if !errors.Is(err, catalogue.ErrNoSnapshot) {
		return c, err
	}
	if used, errList := bucketrepair.HasObjects(ctx, source); !used {
		return nil, cmp.Or(errList, err)
	}
	// Read again, because the first upload may have just created the catalog.
	if c, err = source.Catalogue(ctx); errors.Is(err, catalogue.ErrNoSnapshot) {
		err = source.NeedsRepair(catalogue.ErrOutdated)
	}
	return c, err
}

func (o *sourceFlags) byID(ctx context.Context, known dev.Known) (source *catalogue.Client, err error) {
	source = &catalogue.Client{}
	if source.Volume, err = pack.ParseVolume(o.id); err != nil {
		return nil, fmt.Errorf("--id: %w", err)
	}
	if o.key != "" {
		if source.Keys, err = dev.ReadKey(o.key, known.Namespace); err != nil {
			return nil, fmt.Errorf("--key: %w", err)
		}
	}
	if source.Bucket, err = o.open(ctx); err != nil {
		return nil, err
	}
	if err = checkName(ctx, source, known, o.id+" is the ID"); errors.Is(err, pack.ErrWrongKey) {
		err = fmt.Errorf("%w; pass the correct key with --key FILE", err)
	}
	return source, err
}

// checkName verifies that source belongs to the volume that the user named, so that a wrong key or
// ID cannot restore or delete another volume's snapshots. The name may be that of the volume's claim,
// as in the file that `remora key recover` writes.
func checkName(ctx context.Context, source *catalogue.Client, known dev.Known, given string) error {
	c, err := readCatalogue(ctx, source)
	want := known.Namespace + "/" + known.Name
	if err != nil || c.Volume == want {
		return err
	}
	if strings.HasPrefix(c.Volume, known.Namespace+"/") {
		names := &inventory.Client{Bucket: source.Bucket, Tenant: known.Namespace}
		// Credentials that are limited to reading one volume need the name of the Volume.
		if isClaim, err := names.HasName(ctx, source.Volume, known.Name); isClaim {
			return nil
		} else if err != nil && !errors.Is(err, bucket.ErrDenied) {
			return fmt.Errorf("look up the claim of volume %s: %w", displayName(c.Volume), err)
		}
	}
	return fmt.Errorf("%s of volume %s, not of %s; correct the volume name or the flag",
		given, displayName(c.Volume), displayName(want))
}

// displayName converts NAMESPACE/NAME to the form that users type: NAME in the default namespace,
// otherwise NAMESPACE.NAME.
func displayName(volume string) string {
	return strings.Replace(strings.TrimPrefix(volume, "default/"), "/", ".", 1)
}

// rawKey returns the key in the key file that source has found.
func (o *sourceFlags) rawKey() ([]byte, error) {
	text, err := os.ReadFile(o.keyFile)
	if err != nil {
		return nil, err
	}
	return seal.ParseKeyFile(text)
}

func (o *sourceFlags) open(ctx context.Context) (*bucket.Bucket, error) {
	cfg := connect.FromEnvironment(os.Getenv, o.bucket)
	if o.bucket == "" {
		a, err := dev.AccessOf(ctx, o.dir)
		if err != nil {
			return nil, fmt.Errorf("%w; or specify the bucket with --bucket URL", err)
		}
		adoptConnectionSettings(a.Variables)
		cfg = connect.FromEnvironment(func(name string) string {
			for _, v := range a.Variables {
				if value, ok := strings.CutPrefix(v, name+"="); ok {
					return value
				}
			}
			return ""
		}, a.URL)
	}
	end, err := connect.Open(cfg)
	if err != nil {
		return nil, fmt.Errorf("--bucket: %w", err)
	}
	o.url = end.String()
	return bucket.New(emulated.New(countedEndpoint{end, progress.From(ctx)}), bucket.Config{}), nil
}

// countedEndpoint reports downloaded bytes to a progress line.
type countedEndpoint struct {
	connect.Endpoint
	line *progress.Line
}

func (e countedEndpoint) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag,
) (int, bucket.Info, error) {
	n, info, err := e.Endpoint.Get(ctx, key, p, offset, same)
	e.line.AddDownloaded(n)
	return n, info, err
}
