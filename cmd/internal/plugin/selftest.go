package plugin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/cmd/internal/selftest"
)

func selftestCommand() *cobra.Command {
	c := &cobra.Command{Use: "selftest", Args: cobra.NoArgs,
		Short: "Measure the disks and links, and try a volume in a temporary namespace",
		Long: `Measure the sync time of each node that the class can use, and the links between these nodes. Then
write a volume, kill its sidecar, move its pod if the class has several replicas, and take and
restore a snapshot if the class has a bucket (docs/start/production.md#test-your-cluster).

The command works in a temporary namespace, and touches no other pod or volume. It deletes what it has
created, also after Ctrl-C. It needs an administrator's permissions, and exits with 1 if a step fails.`,
		Example: "  kubectl remora selftest\n  kubectl remora selftest --storage-class fast -o json"}
	var cfg selftest.Config
	c.Flags().StringVar(&cfg.StorageClass, "storage-class", "remora", "StorageClass to test")
	c.Flags().DurationVar(&cfg.StepTimeout, "step-timeout", 2*time.Minute, "how long each step may take, including image pulls")
	output := c.Flags().StringP("output", "o", "text", "output `FORMAT`: text or json")
	inCluster(c, func(ctx context.Context, in *admin.Cluster, _ []string) error {
		if err := doctor.CheckFormat(*output); err != nil {
			return err
		} else if cfg.StepTimeout <= 0 {
			return fmt.Errorf("--step-timeout %v is not positive; fix: use, for example, 5m", cfg.StepTimeout)
		}
		all := []doctor.Finding{}
		cfg.REST, cfg.Report = in.REST, func(f doctor.Finding) {
			if all = append(all, f); *output == "text" {
				_ = doctor.Report(in.Out, *output, []doctor.Finding{f}) // Run returns the verdict
			}
		}
		err := selftest.Run(ctx, cfg)
		if *output == "json" {
			if failed := doctor.Report(in.Out, *output, all); !errors.Is(failed, doctor.ErrStops) {
				err = errors.Join(err, failed)
			}
		}
		return err
	})
	_ = c.Flags().MarkHidden("namespace") // the self-test creates its own
	return progress.Wrap(c, "reading the cluster")
}
