package standby_test

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/standby"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/emulated"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

const volumeID = "8d0b1e5a"

// cluster is one site. It implements the part of client.Client that the reconciler uses.
type cluster struct {
	client.Client
	*world
	name      string
	skew      time.Duration
	busy      bool
	cutOff    bool
	link      *link
	bucket    *bucket.Bucket
	disk      *faultfs.FS
	object    *v1alpha1.VolumeObject
	snapshots map[string]*v1alpha1.Snapshot

	controller *standby.Reconciler
	replica    *replica // nil while the site is a standby
	owner      *owner   // nil while no pod runs

	answered  []string             // the requests that the controller has seen
	reported  map[string]time.Time // the recoverable time that the user of each request has seen
	seededFor string
}

func (w *world) newCluster(name string) *cluster {
	c := &cluster{world: w, name: name, disk: faultfs.New(rand.New(rand.NewPCG(w.seed, 1))), snapshots: map[string]*v1alpha1.Snapshot{},
		skew: time.Duration(w.rng.Int64N(int64(2*w.maxSkew)+1)) - w.maxSkew, reported: map[string]time.Time{}}
	c.link = &link{Endpoint: w.server, c: c}
	c.bucket = bucket.New(watched{emulated.New(c.link), c.link}, bucket.Config{Patience: 300 * time.Millisecond})
	c.object = volume.NewObject("shop", "pvc-"+name, "mirrored", 1<<30, 1)
	volume.ImportStandby(c.object, "data")
	c.object.UID, c.object.Spec.Claim = types.UID(name), "data"
	return c
}

func (c *cluster) role() v1alpha1.SiteRole { return c.object.Status.Standby.Role }

func (c *cluster) now() time.Time { return time.Now().Add(c.skew) }

func (w *world) keys() *seal.Keys {
	keys, _ := seal.New(w.key, "shop") // nil for an unencrypted volume
	return keys
}

func (c *cluster) catalog(keys *seal.Keys) *catalogue.Client {
	return &catalogue.Client{Bucket: c.bucket, Volume: volumeID, Keys: keys, Now: c.now,
		Writer: catalogue.Writer{SiteID: pack.SiteID{Token: c.object.Status.Group, Cluster: c.name}}}
}

func (c *cluster) inventory(_, _ string) *inventory.Client {
	return &inventory.Client{Bucket: c.bucket, Tenant: "shop",
		Key:    func(context.Context, inventory.Volume, [][]byte) ([]byte, error) { return c.key, nil },
		Writer: func(pack.Volume) catalogue.Writer { return catalogue.Writer{Cluster: c.name} }}
}

// stored returns the catalog, for the oracle.
func (w *world) stored() *pack.Catalogue {
	reader := catalogue.Client{Bucket: bucket.New(emulated.New(w.server), bucket.Config{}), Volume: volumeID, Keys: w.keys()}
	c, err := reader.Catalogue(w.t.Context())
	w.must(err)
	return c
}

func (c *cluster) state() *rules.State {
	report := &health.Node{Keeper: true, Replicas: map[string]health.Replica{}}
	for _, m := range c.object.Status.Members {
		var r health.Replica
		r.State = status.InSync
		report.Replicas[health.ReplicaKey(volumeID, m.Replica)] = r
	}
	return &rules.State{Site: c.name, Classes: map[string]v1alpha1.VolumeClassSpec{"mirrored": c.class},
		Nodes: map[string]rules.Node{"n1": {Report: report}}}
}

func (c *cluster) reconcile() {
	if c.controller == nil {
		c.controller = &standby.Reconciler{Live: c, Cached: c, State: c.state, Inventory: c.inventory,
			Record: func(_ context.Context, _ rules.Object, e rules.Event) {
				c.note(c, "event "+e.Reason, errors.New(e.Message))
			}}
	}
	if c.process("reconcile", interleaved, func(ctx context.Context) error {
		_, err := c.controller.Reconcile(ctx, client.ObjectKeyFromObject(c.object))
		return err
	}) {
		c.controller = nil
	}
}

func (c *cluster) Get(_ context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	switch into := into.(type) {
	case *v1alpha1.VolumeObject:
		c.object.DeepCopyInto(into)
		return nil
	case *v1alpha1.Snapshot:
		if s := c.snapshots[key.Name]; s != nil {
			*into = *s.DeepCopy()
			return nil
		}
	case *corev1.Pod:
		if c.owner != nil {
			into.UID = "pod"
			return nil
		}
	}
	return apierrors.NewNotFound(schema.GroupResource{}, key.Name)
}

func (*cluster) List(context.Context, client.ObjectList, ...client.ListOption) error { return nil }

func (c *cluster) Create(_ context.Context, o client.Object, _ ...client.CreateOption) error {
	if c.link.dies() {
		return bucket.ErrDenied
	} else if s, ok := o.(*v1alpha1.Snapshot); ok {
		c.snapshots[s.Name] = s
	}
	return nil
}

func (c *cluster) Update(_ context.Context, o client.Object, _ ...client.UpdateOption) error {
	if c.link.dies() {
		return bucket.ErrDenied
	}
	was, request := c.object, c.object.Annotations[v1alpha1.AnnotationStandby]
	c.object = o.(*v1alpha1.VolumeObject).DeepCopy()
	if c.role() == v1alpha1.SitePromoting && was.Status.Standby.Role != c.role() {
		c.require(request != "" && !slices.Contains(c.answered, request), onRequest, "%s follows %q", c.name, request)
	}
	if request != "" {
		c.answered = append(c.answered, request)
	}
	if strings.Contains(c.object.Status.Standby.Refusal, catalogue.ErrLostRace.Error()) && was.Status.Standby.Refusal == "" {
		c.counts["lost race"]++
	}
	if len(c.object.Status.Members) < len(was.Status.Members) {
		safe := strings.HasPrefix(request, string(volume.Discard)) || c.stored().Site.ReleasedBy(was.Status.Group)
		c.require(safe, keptWrites, "%s has dropped its replicas", c.name)
		c.closeReplica()
	}
	return nil
}

// modify changes the Volume as a node does.
func (c *cluster) modify(change func(*v1alpha1.Volume)) {
	v := new(c.object.Volume()).Clone()
	change(&v)
	volume.Store(c.object, v, time.Now())
}

func (c *cluster) request(action volume.SiteAction, at time.Time) {
	s, text := &c.object.Status.Standby, volume.SiteRequest{Action: action, Generation: c.object.Status.Generation, At: at}.String()
	c.timeChosen = c.timeChosen || !at.IsZero()
	// A promotion that is under way may be discarding writes on purpose.
	if s.Role == v1alpha1.SiteStandby && s.RecoverableUntil != nil && s.ActiveState == string(pack.SiteActive) {
		c.reported[text] = cmp.Or(at, s.RecoverableUntil.Time)
	}
	metav1.SetMetaDataAnnotation(&c.object.ObjectMeta, v1alpha1.AnnotationStandby, text)
	c.note(c, "request "+string(action), nil)
	c.reconcile()
}

func (c *cluster) runUser() {
	switch windows := c.object.Status.Standby.Windows; {
	case c.oneIn(8) && len(c.answered) > 0:
		metav1.SetMetaDataAnnotation(&c.object.ObjectMeta, v1alpha1.AnnotationStandby, c.answered[c.rng.IntN(len(c.answered))])
		c.note(c, "reapply", nil)
	case c.replica != nil && !c.oneIn(4):
		if !c.oneIn(4) {
			c.stopPod()
		}
		c.request([]volume.SiteAction{volume.Demote, volume.Discard}[c.rng.IntN(2)], time.Time{})
	case !c.oneIn(4):
		c.request(volume.Promote, time.Time{})
	case c.oneIn(3) && len(windows) > 0:
		w := windows[c.rng.IntN(len(windows))]
		c.request(volume.ForcePromote, w.From.Add(time.Duration(c.rng.Float64()*float64(w.Until.Sub(w.From.Time)))))
	default:
		c.request(volume.ForcePromote, time.Time{})
	}
}

// deleteSnapshots takes a snapshot, or deletes all that nothing pins, whatever the site's role.
func (c *cluster) deleteSnapshots() {
	site, changes := c.stored().Site, c.link.changes.Load()
	c.process("take or delete snapshots", atomically, func(ctx context.Context) (err error) {
		if c.owner != nil && c.oneIn(2) {
			_, err = c.upload(ctx, false)
		} else if c.oneIn(2) {
			err = c.inventory("", "").Release(ctx, inventory.Volume{ID: volumeID}, true)
		} else if c.role() != v1alpha1.SiteDemoting { // the group's pin protects the final snapshot
			_, err = c.catalog(c.keys()).Prune(ctx, 1)
		}
		_, errSweep := c.catalog(c.keys()).Sweep(ctx, catalogue.SweepOptions{Now: true})
		return errors.Join(err, errSweep)
	})
	if site.Cluster != c.name && c.role() != v1alpha1.SitePromoting { // a delayed claim may arrive
		c.require(c.link.changes.Load() == changes, fenced, "%s has changed the bucket, although %v", c.name, site)
	}
}
