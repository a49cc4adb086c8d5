package plugin

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/admin/standbys"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/cmd/internal/observe"
	"github.com/remora-storage/remora/cmd/internal/portforward"
	"github.com/remora-storage/remora/cmd/internal/ui"
	"github.com/remora-storage/remora/sidecar/status"
)

func observeCommands() (top, trace, page *cobra.Command) {
	return observe.Commands("kubectl remora", &clusterTarget{})
}

// clusterTarget implements observe.Target for the cluster and namespace that kubectl would use.
type clusterTarget struct{ config clientcmd.ClientConfig }

func (t *clusterTarget) Flags(cmd *cobra.Command) {
	config := kubectlFlags(cmd)
	cmd.PersistentPreRun = func(*cobra.Command, []string) { t.config = config }
}

func (t *clusterTarget) connect() (wholeCluster, error) {
	config, err := t.config.ClientConfig()
	if err != nil {
		return wholeCluster{}, fmt.Errorf("no cluster is configured; set --kubeconfig or KUBECONFIG: %w", err)
	}
	namespace, _, err := t.config.Namespace()
	if err != nil {
		return wholeCluster{}, err
	}
	cluster, err := admin.Connect(config, namespace, nil)
	return wholeCluster{cluster}, err
}

func (t *clusterTarget) Open(ctx context.Context) (observe.Sidecars, string, error) {
	cluster, err := t.connect()
	if err != nil {
		return nil, "", err
	}
	s, err := cluster.open(cluster.Namespace)
	if err == nil {
		_, err = s.Pods(ctx)
	}
	if err == nil {
		err = cluster.CheckPortForward(ctx)
	}
	return s, cluster.Namespace, err
}

func (t *clusterTarget) OpenCluster() (ui.Cluster, error) { return t.connect() }

// wholeCluster implements ui.Cluster.
type wholeCluster struct{ *admin.Cluster }

func (c wholeCluster) Sidecars(namespace string) (ui.Sidecars, error) { return c.open(namespace) }

func (c wholeCluster) open(namespace string) (withReplicaStatus, error) {
	in := *c.Cluster
	in.Namespace = namespace
	s, err := portforward.New(in.REST, namespace)
	return withReplicaStatus{s, in}, err
}

func capacityCommand() *cobra.Command {
	c := &cobra.Command{Use: "capacity", Args: cobra.NoArgs, Short: "Show the space of each disk, and what each namespace uses",
		Long: `Show the used, free and promised space of each disk, when it is full at the rate of the last day,
and the volumes and the budget of each namespace. A user who may not see the whole cluster gets one
namespace.`, Example: "  kubectl remora capacity"}
	output := c.Flags().StringP("output", "o", "text", "output `FORMAT`: text or json")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, _ []string) error {
		if err := doctor.CheckFormat(*output); err != nil {
			return err
		}
		all, err := in.Overview(ctx)
		if err != nil {
			return err
		} else if *output == "json" {
			return in.PrintJSON(all.Capacity)
		}
		_, err = io.WriteString(in.Out, all.Capacity.String())
		return err
	})
}

// withReplicaStatus adds the replica states from `kubectl remora status` to the sidecars' reports.
// The keepers that serve most replicas run in another namespace, so Sidecars does not reach them.
type withReplicaStatus struct {
	*portforward.Sidecars
	cluster admin.Cluster
}

// Status returns the sidecars' reports with replica states. A replica's state is empty if the user
// lacks permission to read it.
func (s withReplicaStatus) Status(ctx context.Context) (status.Report, error) {
	var out bytes.Buffer
	var known struct{ Volumes []admin.VolumeStatus }
	if s.cluster.Out = &out; s.cluster.Status(ctx, nil, true) == nil {
		if err := json.Unmarshal(out.Bytes(), &known); err != nil {
			return status.Report{}, err
		}
	}
	report, err := s.Sidecars.Status(ctx)
	for _, p := range report.Pods {
		for i := range p.Volumes {
			setReplicaStatus(&p.Volumes[i], known.Volumes)
		}
	}
	return report, err
}

// Standbys implements ui.Standbys.
func (s withReplicaStatus) Standbys(ctx context.Context) (rows []ui.Standby, _ error) {
	all, err := standbys.Standbys(ctx, &s.cluster, standbys.Selection{})
	for _, r := range all {
		rows = append(rows, ui.Standby{Claim: r.Claim, Role: string(r.Role), ActiveSite: r.ActiveSite, Until: r.Until(), Lag: r.Lag(),
			LocalCopy: r.LocalCopy, Message: r.Message})
	}
	return rows, err
}

func setReplicaStatus(v *status.Volume, known []admin.VolumeStatus) {
	n := slices.IndexFunc(known, func(k admin.VolumeStatus) bool { return k.Name == v.Volume })
	// Recompute the index from the node reports, so that lag compares positions sampled together.
	v.CommittedIndex = 0
	for i := range v.Replicas {
		r := &v.Replicas[i]
		// A sidecar reports every replica that another process serves as Offline.
		if r.State == status.Offline {
			r.State = ""
		}
		if n < 0 {
			continue
		}
		for _, reported := range known[n].Replicas {
			if reported.ID == r.ID && reported.State != "" {
				r.State, r.MatchIndex, r.Missing = reported.State, reported.MatchIndex, reported.Missing
				v.CommittedIndex = max(v.CommittedIndex, reported.MatchIndex)
			}
		}
	}
}
