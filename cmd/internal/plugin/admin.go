package plugin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/admin/replicas"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/cmd/internal/warm"
)

// adminCommands returns the `kubectl remora` commands that manage volumes, replicas and snapshots.
func adminCommands() []*cobra.Command {
	return []*cobra.Command{statusCommand(), verifyCommand(),
		clusterScoped(drainCheckCommand()), clusterScoped(evacuateCommand()), clusterScoped(rebalanceCommand()),
		moveCommand(), claimCommand(), undeleteCommand(), adoptCommand(), acceptLossCommand(), snapshotCommand(), restoreCommand(),
		standbyCommand(), warmCommand(), migrateCommand(), growCommand(), classCommand(), capacityCommand()}
}

// kubectlFlags adds kubectl's --kubeconfig, --context and --namespace flags to c.
func kubectlFlags(c *cobra.Command) clientcmd.ClientConfig {
	files, overrides := clientcmd.NewDefaultClientConfigLoadingRules(), &clientcmd.ConfigOverrides{}
	c.Flags().StringVar(&files.ExplicitPath, "kubeconfig", "", "path to the kubeconfig `FILE` (default as kubectl)")
	c.Flags().StringVar(&overrides.CurrentContext, "context", "", "kubeconfig context to use")
	c.Flags().StringVarP(&overrides.Context.Namespace, "namespace", "n", "",
		"namespace of the volumes (default that of the context)")
	return clientcmd.NewNonInteractiveDeferredLoadingClientConfig(files, overrides)
}

// clusterScoped hides --namespace, which has no effect on nodes and classes, as in kubectl.
func clusterScoped(c *cobra.Command) *cobra.Command {
	c.Flag("namespace").Hidden = true
	return c
}

// defaultsToAllNamespaces corrects the help of a command that ignores the namespace of the context.
func defaultsToAllNamespaces(c *cobra.Command) {
	c.Flag("namespace").Usage = "namespace of the volumes (default all)"
}

// inCluster makes c connect to the cluster and then call run. If c.Args is nil, c requires exactly
// one argument.
func inCluster(c *cobra.Command, run func(context.Context, *admin.Cluster, []string) error) *cobra.Command {
	config := kubectlFlags(c)
	if c.Args == nil {
		c.Args = func(c *cobra.Command, args []string) error {
			if len(args) != 1 {
				return fmt.Errorf("expected 1 argument, got %d; usage: %s", len(args), c.UseLine())
			}
			return nil
		}
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		cfg, err := config.ClientConfig()
		if err != nil {
			return fmt.Errorf("no cluster is configured; set --kubeconfig or KUBECONFIG: %w", err)
		}
		namespace, _, err := config.Namespace()
		if err != nil {
			return err
		}
		cluster, err := admin.Connect(cfg, namespace, c.OutOrStdout())
		if err != nil {
			return err
		}
		return run(c.Context(), cluster, args)
	}
	return c
}

func statusCommand() *cobra.Command {
	c := &cobra.Command{Use: "status [VOLUME...]", Args: cobra.ArbitraryArgs,
		Short: "Show volumes, their replicas and any problems", Example: "  kubectl remora status -n shop"}
	all := c.Flags().BoolP("all-namespaces", "A", false, "show volumes in all namespaces")
	output := c.Flags().StringP("output", "o", "text", "output `FORMAT`: text or json")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, names []string) error {
		if err := doctor.CheckFormat(*output); err != nil {
			return err
		}
		if *all {
			in.Namespace = ""
		}
		return in.Status(ctx, names, *output == "json")
	})
}

func verifyCommand() *cobra.Command {
	c := &cobra.Command{Use: "verify VOLUME", Short: "Compare the replicas of a volume while it is in use",
		Example: "  kubectl remora verify -n shop data-db-0 --scrub"}
	scrub := c.Flags().Bool("scrub", false, "also read all content, and repair corrupt blocks from other replicas")
	limit := c.Flags().Duration("timeout", time.Hour, "how long to wait for the result")
	cold := c.Flags().Bool("cold", false,
		"instead, download the volume's cold data, and list the files whose content is missing from the bucket; "+
			"needs a running pod, and a volume that is neither shared across nodes nor mounted remotely")
	c.MarkFlagsMutuallyExclusive("cold", "scrub")
	c.MarkFlagsMutuallyExclusive("cold", "timeout")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		if *cold {
			return in.VerifyCold(ctx, args[0])
		}
		return replicas.Verify(ctx, in, args[0], *scrub, *limit)
	})
}

func growCommand() *cobra.Command {
	c := &cobra.Command{Use: "grow VOLUME SIZE", Args: cobra.ExactArgs(2),
		Short: "Grow a volume or claim while it is in use, within its class and the namespace's budget",
		Long: `Grow a volume or claim while it is in use, within its class and the namespace's budget. A volume with
engine local gets the size when its next pod starts. In privileged mode, raise the size annotation
of the workload instead.`,
		Example: "  kubectl remora grow -n shop data-db-0 20Gi"}
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		return in.Grow(ctx, args[0], args[1])
	})
}

func warmCommand() *cobra.Command {
	return inCluster(warm.Command("kubectl remora"), func(ctx context.Context, in *admin.Cluster, args []string) error {
		return in.Warm(ctx, args[0], append(args, "")[1])
	})
}

func drainCheckCommand() *cobra.Command {
	c := &cobra.Command{Use: "drain-check NODE", Short: "Check whether replicated volumes keep quorum if a node is drained",
		Example: "  kubectl remora drain-check n1"}
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		return replicas.DrainCheck(ctx, in, args[0])
	})
}

func evacuateCommand() *cobra.Command {
	c := &cobra.Command{Use: "evacuate NODE", Short: "Move all replicas off a node before removing it permanently",
		Long: `Move all replicas off a node before removing it permanently. The replica on a pod's own node moves
only with the pod, so drain the node too.`,
		Example: "  kubectl remora evacuate n1 --wait 1h"}
	cancel := c.Flags().Bool("cancel", false, "cancel the evacuation")
	wait := c.Flags().Duration("wait", 0, "how long to wait for the node to have no replicas; fail if any remain")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		return replicas.Evacuate(ctx, in, args[0], *cancel, *wait)
	})
}

func claimCommand() *cobra.Command {
	c := &cobra.Command{Use: "claim VOLUME [CLAIM]", Args: cobra.RangeArgs(1, 2),
		Short: "Bind an existing Volume to a new PersistentVolumeClaim, without copying data",
		Long: `Bind an existing Volume to a new PersistentVolumeClaim, without copying data (docs/use/persistent-volume-claims.md). The
Volume may be annotated, retained or undeleted. CLAIM defaults to the Volume's last claim, or else to
its name, which is the name that a StatefulSet's volumeClaimTemplate uses. A running pod keeps the
volume; later pods must mount the claim.`,
		Example: "  kubectl remora claim -n shop data-db-0"}
	class := c.Flags().String("storage-class", "remora", "StorageClass of the claim; the Volume keeps its own settings")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		return in.Claim(ctx, args[0], append(args, "")[1], *class)
	})
}

func undeleteCommand() *cobra.Command {
	c := &cobra.Command{Use: "undelete [VOLUME | CLAIM | ID]", Args: cobra.MaximumNArgs(1),
		Short:   "Recover a deleted volume, or list the volumes that can be recovered",
		Example: "  kubectl remora undelete -A\n  kubectl remora undelete -n shop data-db-0"}
	all := c.Flags().BoolP("all-namespaces", "A", false, "list deleted volumes in all namespaces")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		if len(args) == 1 {
			return in.Undelete(ctx, args[0])
		}
		if *all {
			in.Namespace = ""
		}
		return in.Deleted(ctx)
	})
}

func adoptCommand() *cobra.Command {
	c := &cobra.Command{Use: "adopt [VOLUME | CLAIM | ID]", Args: cobra.MaximumNArgs(1),
		Short: "Recover volumes from the nodes' disks after etcd was lost, or list them",
		Long: `Recover volumes from the nodes' disks after etcd was lost (docs/operate/operations.md#recover-from-a-lost-etcd).
The nodes recreate each volume's object and key, and the next claim with the old name gets the volume.
A missing namespace is created. Without a volume and without --all, the command only lists.`,
		Example: "  kubectl remora adopt -A\n  kubectl remora adopt -A --all\n  kubectl remora adopt -n shop data-db-0"}
	everywhere := c.Flags().BoolP("all-namespaces", "A", false, "look in all namespaces")
	all := c.Flags().Bool("all", false, "recover every listed volume that was neither deleted nor abandoned")
	abandon := c.Flags().Bool("abandon", false, "let an empty volume take the name instead; the data stays on the disks")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		if *everywhere {
			in.Namespace = ""
		}
		switch {
		case *all && len(args) > 0:
			return fmt.Errorf("--all cannot be combined with the volume %q; fix: omit one of them", args[0])
		case *all || len(args) > 0:
			return in.Adopt(ctx, append(args, "")[0], *abandon)
		case *abandon:
			return errors.New("--abandon needs a volume, or --all")
		}
		return in.ListStranded(ctx)
	})
}

func acceptLossCommand() *cobra.Command {
	c := &cobra.Command{Use: "accept-loss VOLUME",
		Short:   "Recover a volume that has permanently lost quorum from one surviving replica",
		Example: "  kubectl remora accept-loss -n shop data-db-0 --accept-data-loss"}
	confirmed := c.Flags().Bool("accept-data-loss", false,
		"confirm that writes stored only on the other replicas will be lost")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		return in.AcceptLoss(ctx, args[0], *confirmed)
	})
}
