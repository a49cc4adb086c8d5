package plugin

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/cmd/internal/doctor/cluster"
	"github.com/remora-storage/remora/cmd/internal/progress"
)

// doctorCommand implements both `kubectl remora doctor` and `remora doctor --kubeconfig`.
func doctorCommand() *cobra.Command {
	c := &cobra.Command{Use: "doctor", Args: cobra.NoArgs,
		Short: "Check the installation, nodes and volumes for problems and suggest fixes",
		Long: `Check the installation, nodes and volumes for problems, and suggest a fix for each.

A user who may not see the whole cluster gets the findings of one namespace from the controller: its
waiting pods, its volumes, its backups and its budget. The command fails if it cannot check.

With --bundle, the command also writes an archive for a bug report: objects, events, reports, Remora's
logs and slow traces. It omits Secrets, keys, the environments, commands and logs of applications, and
the names of files (docs/operate/troubleshooting.md#report-a-bug). With --namespace, it has the objects and
findings of that namespace and of the installation. The logs of Remora's own pods still name all volumes.`,
		Example: "  kubectl remora doctor\n  kubectl remora doctor --bundle remora.tar.gz -n shop"}
	bundle := c.Flags().String("bundle", "", "also write an archive for a bug report to `FILE`, such as remora.tar.gz")
	output := c.Flags().StringP("output", "o", "text", "output `FORMAT`: text or json")
	inCluster(c, func(ctx context.Context, in *admin.Cluster, _ []string) error {
		if err := doctor.CheckFormat(*output); err != nil {
			return err
		}
		tenant := in.IsTenant(ctx)
		all, err := examine(ctx, in, tenant)
		if err != nil {
			return err
		}
		verdict := doctor.Report(in.Out, *output, all)
		if !c.Flags().Changed("bundle") {
			return verdict
		}
		if !c.Flags().Changed("namespace") && !tenant {
			in.Namespace = ""
		}
		return cmp.Or(writeBundle(ctx, in, *bundle, all, c.ErrOrStderr()), verdict)
	})
	c.Flag("namespace").Usage = "namespace of a tenant's findings (default that of the context), and of a bundle (default all)"
	return progress.Wrap(c, "checking")
}

func examine(ctx context.Context, in *admin.Cluster, tenant bool) ([]doctor.Finding, error) {
	if tenant {
		return in.ExamineNamespace(ctx)
	}
	all, err := cluster.Check(ctx, in.REST)
	if err == nil && len(all) > 1 { // a single finding means that the API server is unreachable
		all = append(all, in.Examine(ctx)...)
	}
	return all, err
}
