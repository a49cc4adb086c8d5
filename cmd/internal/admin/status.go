package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/internal/shell"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// VolumeStatus is one volume of `kubectl remora status -o json`.
type VolumeStatus struct {
	Namespace  string           `json:"namespace"`
	Name       string           `json:"name"`
	Claim      string           `json:"claim,omitempty"`
	Pod        string           `json:"pod"`
	Node       string           `json:"node"`
	Size       int64            `json:"size"`
	Used       string           `json:"used"`
	UsedInodes string           `json:"usedInodes"`
	State      v1alpha1.State   `json:"state"`
	Copies     string           `json:"copies"`
	Replicas   []status.Replica `json:"replicas"`
	Problems   []string         `json:"problems"`
	Log        *health.Log      `json:"log,omitempty"`
	// Durability and DirectIO are the values in effect, as reported by the sidecar of the volume's pod.
	Durability v1alpha1.Durability `json:"durability,omitempty"`
	DirectIO   v1alpha1.DirectIO   `json:"directIO,omitempty"`
	// Tiering is set if the volume evicts or is being restored lazily, and its sidecar responded.
	Tiering *status.Tiering `json:"tiering,omitempty"`
	// Download is set until all replicas have the content of a lazy restore.
	Download *status.Download `json:"download,omitempty"`
	// Sharing is "cluster" for a volume that is shared across nodes. Pod is then empty, and Node is the
	// node of the keeper that owns the volume, or empty if no keeper does.
	Sharing v1alpha1.Sharing `json:"sharing,omitempty"`
	// Clients lists the pods that mount a shared volume.
	Clients []v1alpha1.Client `json:"clients,omitempty"`
	// Remote is set if the volume's one pod has a remote mount. ServerNode is then the node of the keeper that
	// owns the volume, or empty if no keeper does.
	Remote     bool   `json:"remote,omitempty"`
	ServerNode string `json:"serverNode,omitempty"`
	// Drift lists the settings of a class that kubectl remora class apply would put into effect.
	Drift []string `json:"drift,omitempty"`
	// Raw is set if pods get the volume as a block device, whose usage is unknown.
	Raw bool `json:"raw,omitempty"`
	// Operation is status.operation of the Volume.
	Operation v1alpha1.Operation `json:"operation,omitzero"`

	tiered     bool  // the volume may have cold data
	tieringErr error // why the sidecar's tiering figures are missing
	idle       bool  // the volume's only replica currently needs no serving process
}

// Status prints volumes and their replicas. If the user may not query the nodes, it shows only what
// the Volume objects record.
func (c *Cluster) Status(ctx context.Context, names []string, asJSON bool) error {
	var list v1alpha1.VolumeObjectList
	if err := c.Objects.List(ctx, &list, client.InNamespace(c.Namespace)); apimeta.IsNoMatchError(err) {
		return errors.New("the Volume CRD is not installed in this cluster; install Remora (docs/start/install.md), " +
			"or choose another cluster with --context")
	} else if err != nil {
		return err
	}
	for _, name := range names {
		if !slices.ContainsFunc(list.Items, func(o v1alpha1.VolumeObject) bool { return o.Name == name || o.Spec.Claim == name }) {
			return fmt.Errorf("no Volume %q in namespace %q; kubectl remora status -A lists all volumes", name, c.Namespace)
		}
	}
	s, err := c.State(ctx)
	if apierrors.IsForbidden(err) || errors.Is(err, errNoController) {
		s = nil
	} else if err != nil {
		return err
	}
	all, buckets, evicting := []VolumeStatus{}, c.bucketProblems(ctx), c.evictingClasses(ctx)
	drift := c.driftByVolume(ctx, s)
	for _, o := range list.Items {
		if len(names) > 0 && !slices.Contains(names, o.Name) && !slices.Contains(names, o.Spec.Claim) {
			continue
		}
		v := StatusOf(&o, s)
		v.Drift = drift[o.UID]
		if why := buckets[o.Spec.Class]; why != "" {
			v.Problems = append(v.Problems, "the bucket of its class is unusable: "+why)
		}
		if problem := c.restoreProblem(ctx, &o); problem != "" {
			v.Problems = append(v.Problems, problem)
		}
		v.tiered = o.Status.RestoredFrom != "" || o.Status.EvictAbove > 0 || evicting[o.Spec.Class]
		all = append(all, v)
	}
	c.addTiering(ctx, all)
	var budget v1alpha1.BudgetStatus
	if c.Namespace != "" {
		report, _ := c.storedReport(ctx) // it is empty after an error, and doctor explains why
		budget = report.Status.Budget
	}
	if asJSON {
		return c.PrintJSON(struct {
			Volumes []VolumeStatus        `json:"volumes"`
			Budget  v1alpha1.BudgetStatus `json:"budget,omitzero"`
		}{all, budget})
	}
	if err = c.printStatus(all); budget.Limit > 0 {
		c.PrintLine("budget: %s", describeBudget(budget))
	}
	return err
}

// StatusOf summarizes a Volume and the reports of its replicas.
func StatusOf(o *v1alpha1.VolumeObject, s *rules.State) VolumeStatus {
	st := &o.Status
	v := VolumeStatus{Namespace: o.Namespace, Name: o.Name, Claim: o.Spec.Claim, Pod: st.OwnerPod, Node: st.AssignedNode,
		Size: o.Spec.Size, Used: st.Used, UsedInodes: st.UsedInodes, Copies: st.Copies, Raw: o.Raw(),
		Replicas: []status.Replica{}, Problems: []string{}}
	conditions := st.Conditions
	if s != nil {
		conditions = s.Conditions(o)
		// Prefer the nodes' reports, because the Volume object records failures with a delay.
		if st.Copies != "" {
			v.Copies = s.Copies(o)
		}
		if s.Owner(o) == nil {
			v.Pod, v.Node = "", ""
		}
		if usage := s.Usage(o); usage.Bytes > 0 {
			v.Used, v.UsedInodes = rules.Percentages(usage)
		}
		if settings := s.Settings(o); settings != nil {
			v.Durability, v.DirectIO = settings.Durability(), settings.DirectIO()
		}
		if v.Download, _ = s.Download(o); v.Download != nil && v.Download.Problem.Blocks() {
			v.Problems = append(v.Problems, "its download is blocked, because "+v.Download.Problem.Describe()+rules.SeeDoctor)
		}
		v.idle = !new(o.Volume()).UsesReplicaGroup() && len(s.Diagnoses(o)) == 0 && (v.Pod == "" || rules.EngineLocal(o))
	} else if st.Summary.Size != "" { // older releases write no summary
		v.Pod, v.Node = st.Summary.Pod, st.Summary.Node
		v.idle = !new(o.Volume()).UsesReplicaGroup() && st.Copies == "1/1" && (v.Pod == "" || rules.EngineLocal(o))
	}
	if o.Shared() {
		v.setShared(o, s)
	} else if st.Remote {
		v.setRemote(o, s)
	}
	current := *o
	current.Status.Copies, current.Status.Conditions = v.Copies, conditions
	v.State = current.State()
	for _, m := range st.Members {
		r := status.Replica{ID: m.Replica, Node: m.Node, Role: m.Role, Witness: m.Witness}
		if r.State = cmp.Or(st.ReplicaStates[m.Replica], status.Unknown); s == nil && m.Lost {
			r.State = status.Lost
		} else if s != nil {
			reported := s.Replica(o, m)
			r.State, r.MatchIndex, r.Missing, r.Full = s.ReplicaState(o, m), reported.Applied, reported.Missing, reported.Full
			r.CatchUp = reported.CatchUp
			v.Log = cmp.Or(v.Log, reported.Log)
		}
		if s != nil && s.Nodes[m.Node].Report != nil && health.DiskID(m.Disk) != "" {
			r.DiskPath = s.Nodes[m.Node].Report.DiskOf(m.Disk).Path
		}
		v.Replicas = append(v.Replicas, r)
	}
	slices.SortStableFunc(v.Replicas, func(a, b status.Replica) int { return cmp.Compare(a.Node, b.Node) })
	for _, condition := range conditions {
		if condition.Message != "" {
			v.Problems = append(v.Problems, condition.Message)
		}
	}
	activity := volume.ActivityOf(o)
	if v.Operation = activity.Operation(); activity.Is(volume.Superseded) {
		v.Problems = append(v.Problems, "another site has superseded it; see kubectl remora standby status")
	}
	advice := "; kubectl logs -n " + v.Namespace + " " + shell.Word(v.Pod) + " -c remora shows the cause"
	if o.KeeperOwned() {
		advice = "; the log of the keeper on node " + st.OwnerNode + " shows the cause"
	}
	if v.Log != nil && v.Log.Fenced {
		v.Problems = append(v.Problems, "its writes are stopped, because the bucket does not confirm that this site is active"+advice)
	}
	if v.Log != nil && v.Log.Failing {
		v.Problems = append(v.Problems, "shipping its log to the bucket fails"+advice)
	}
	if v.Log != nil && v.Log.Gap {
		v.Problems = append(v.Problems, "its shipped log has a GAP until the next base snapshot is stored")
	}
	return v
}

func (c *Cluster) printStatus(all []VolumeStatus) error {
	if len(all) == 0 {
		c.PrintLine("no volumes in %s", cmp.Or(c.Namespace, "any namespace"))
		return nil
	}
	table := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	hasClaims := slices.ContainsFunc(all, func(v VolumeStatus) bool { return v.Claim != "" })
	beginRow := func(namespace, volume, claim string) {
		plain.Fprintf(table, "%s\t%s\t", namespace, volume)
		if hasClaims {
			plain.Fprintf(table, "%s\t", cmp.Or(claim, "-"))
		}
	}
	beginRow("NAMESPACE", "VOLUME", "CLAIM")
	fmt.Fprintln(table, "SIZE\tUSED\tPOD\tNODE\tCOPIES\tDURABILITY\tDIRECT-IO\tREPLICAS")
	var notes []string
	for _, v := range all {
		var replicas []string
		for _, r := range v.Replicas {
			text := strings.TrimSpace(r.Node + " " + r.State)
			if v.idle {
				text = r.Node
			}
			if r.Role != v1alpha1.RoleVoter {
				text += " " + r.Role
			}
			if r.Witness {
				text += " witness"
			}
			if r.DiskPath != "" {
				text += " on " + r.DiskPath
			}
			if r.CatchUp != nil {
				text += " (" + r.CatchUp.String() + ")"
			} else if r.Missing > 0 && (r.State == status.InSync || r.State == status.Syncing && v.Download != nil) {
				text += fmt.Sprintf(" (%d MiB to download)", r.Missing>>20+1)
			} else if r.Missing > 0 {
				text += fmt.Sprintf(" (%d MiB missing)", r.Missing>>20+1)
			}
			replicas = append(replicas, text)
		}
		beginRow(v.Namespace, v.Name, v.Claim)
		plain.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n",
			v1alpha1.FormatSize(v.Size), v.usedColumn(), cmp.Or(v.podColumn(), "-"), cmp.Or(v.Node, "-"), cmp.Or(v.Copies, "-"),
			cmp.Or(v.Durability, "-"), cmp.Or(v.DirectIO, "-"), strings.Join(replicas, ", "))
		if v.Sharing != "" {
			notes = append(notes, v.Namespace+"/"+v.Name+": "+v.describeSharing())
		} else if v.Remote && v.ServerNode == "" {
			notes = append(notes, v.Namespace+"/"+v.Name+": remote mount, which no keeper serves; see kubectl remora doctor")
		} else if v.Remote {
			notes = append(notes, v.Namespace+"/"+v.Name+": remote mount, served by the keeper on "+v.ServerNode)
		}
		if len(v.Drift) > 0 {
			notes = append(notes, v.Namespace+"/"+v.Name+": not in effect until kubectl remora class apply: "+strings.Join(v.Drift, ", "))
		}
		if v.Operation.Kind != "" {
			notes = append(notes, v.Namespace+"/"+v.Name+": "+v.Operation.String())
		}
		if v.Download != nil {
			notes = append(notes, v.Namespace+"/"+v.Name+": "+v.Download.String())
		}
		if v.Tiering != nil {
			notes = append(notes, v.Namespace+"/"+v.Name+": "+v.Tiering.String())
		} else if v.tieringErr != nil {
			notes = append(notes, fmt.Sprintf("%s/%s: cannot read local and cold bytes from pod %s: %v",
				v.Namespace, v.Name, v.Pod, v.tieringErr))
		}
		if v.Log != nil && v.Log.Until > 0 {
			at := func(seconds int64) string { return time.Unix(seconds, 0).UTC().Format(time.RFC3339) }
			notes = append(notes, fmt.Sprintf("%s/%s: the log is shipped up to %s (no gap since %s)", v.Namespace, v.Name,
				at(v.Log.Until), at(min(v.Log.Since, v.Log.Until))))
		}
		for _, problem := range v.Problems {
			notes = append(notes, v.Namespace+"/"+v.Name+": "+problem)
		}
	}
	if len(notes) > 0 {
		fmt.Fprintln(table)
	}
	for _, note := range notes {
		plain.Fprintf(table, "%s\n", note)
	}
	return table.Flush()
}

func (v VolumeStatus) usedColumn() string {
	if v.Raw {
		return "(raw)"
	}
	return cmp.Or(v.Used, "-")
}
