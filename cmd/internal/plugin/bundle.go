package plugin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/plain"
)

// writeBundle writes the archive for a bug report to a new file, and describes it on notes.
func writeBundle(ctx context.Context, in *admin.Cluster, name string, findings []doctor.Finding, notes io.Writer) error {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("--bundle: %w; fix: name a new file in a directory that you can write, such as remora.tar.gz", err)
	}
	missing, err := in.Bundle(ctx, file, findings)
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", name, err), os.Remove(name))
	}
	plain.Fprintf(notes, "wrote %s; it shows the names and labels of objects, and the addresses of nodes and buckets\n", name)
	if len(missing) > 0 && in.IsTenant(ctx) {
		plain.Fprintf(notes, "missing.txt in the archive lists the parts that your role cannot read (%d)\n", len(missing))
	} else if len(missing) > 0 {
		plain.Fprintf(notes, "missing.txt in the archive lists the parts that could not be read (%d), such as %s\n", len(missing), missing[0])
	}
	return nil
}
