package deliver

import (
	"context"
	"hash/maphash"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/volume"
)

// plan is what one node is entitled to.
type plan struct {
	items map[delivery.Item]string // the version of each Secret, which is empty if the cache has none
	// restores holds Grants.From of the volumes that the node restores.
	restores map[client.ObjectKey]string
	// fingerprint changes with the plan, and with the node's ConfigMaps.
	fingerprint uint64
}

// plans holds the plans of all nodes that have published a public key, for one State.
type plans struct {
	*rules.State
	byNode   map[string]*plan
	versions map[client.ObjectKey]string // of Secrets
	known    map[string]bool             // the IDs of the Volumes, including deleted ones
}

// task is the key of the loop.
type task struct {
	node        string
	fingerprint uint64
}

func (d *deliverer) mix(p *plan, parts ...string) {
	var h maphash.Hash
	h.SetSeed(d.seed)
	for _, part := range parts {
		_, _ = h.WriteString(part) // never fails
	}
	p.fingerprint += h.Sum64() // the sum does not depend on the order of the items
}

// makePlans returns a task for each node, whose key changes when its delivery may have to.
func (d *deliverer) makePlans(s *rules.State) map[task]bool {
	var requests corev1.ConfigMapList
	var secrets corev1.SecretList
	ctx := context.Background() // the cache has synced, and does not block
	if d.Cached.List(ctx, &requests, client.InNamespace(d.Namespace), client.HasLabels{delivery.LabelRequests}) != nil ||
		len(requests.Items) == 0 || d.Cached.List(ctx, &secrets) != nil {
		return nil
	}
	all := &plans{State: s, byNode: map[string]*plan{}, versions: map[client.ObjectKey]string{}, known: map[string]bool{}}
	for i := range secrets.Items {
		all.versions[client.ObjectKeyFromObject(&secrets.Items[i])] = secrets.Items[i].ResourceVersion
	}
	for i := range requests.Items {
		if node, named := strings.CutPrefix(requests.Items[i].Name, delivery.RequestsName("")); named {
			var current corev1.ConfigMap
			_ = d.Cached.Get(ctx, client.ObjectKey{Namespace: d.Namespace, Name: delivery.Name(node)}, &current) // it may be missing
			all.byNode[node] = &plan{items: map[delivery.Item]string{}, restores: map[client.ObjectKey]string{}}
			d.mix(all.byNode[node], requests.Items[i].ResourceVersion, "/", current.ResourceVersion)
		}
	}
	for _, o := range s.Volumes {
		d.planKey(all, o)
		d.planBuckets(all, rules.ContentNodes(o), o.Status.Grants.Classes...)
		for _, node := range rules.ContentNodes(o) {
			if p := all.byNode[node]; p != nil && o.Status.Grants.From != "" {
				p.restores[client.ObjectKeyFromObject(o)] = o.Status.Grants.From
				d.mix(p, o.ID(), o.Status.Grants.From)
			}
		}
	}
	for _, m := range s.Tombstones { // a deleted replica can share a journal with others
		if t, err := s.Tombstone(m); err == nil && !all.known[t.Volume.ID()] {
			d.planKey(all, t.Volume)
		}
	}
	relays := s.RelayNodes()
	for class := range s.Buckets {
		d.planBuckets(all, relays, class)
	}
	tasks := make(map[task]bool, len(all.byNode))
	for node, p := range all.byNode {
		tasks[task{node, p.fingerprint}] = true
	}
	d.plans.Store(all)
	return tasks
}

func (d *deliverer) entitle(all *plans, node string, item delivery.Item, version string) {
	if p := all.byNode[node]; p != nil {
		if _, planned := p.items[item]; !planned {
			p.items[item] = version
			d.mix(p, string(item), version)
		}
	}
}

// keyVersion returns the version of the Secret from which a key is read, or "" if the cache has none.
func (d *deliverer) keyVersion(all *plans, id string) string {
	if version := all.versions[client.ObjectKey{Namespace: d.Namespace, Name: volume.KeySecret(id)}]; version != "" {
		return version
	}
	return all.versions[client.ObjectKey{Namespace: v1alpha1.KeysNamespace, Name: volume.KeySecret(id)}]
}

func (d *deliverer) planKey(all *plans, o *v1alpha1.VolumeObject) {
	all.known[o.ID()] = true
	version := d.keyVersion(all, o.ID())
	if version == "" && o.Status.KeyID == "" {
		return
	}
	nodes := volume.KeyNodes(o)
	for _, node := range nodes {
		d.entitle(all, node, delivery.Key.Of(o.Namespace, o.ID()), version)
	}
	for _, node := range []string{o.Status.Witness, volume.KeyHolder(o)} {
		if o.Status.KeyID != "" && !d.Keys.Wraps() { // a replica's wrapped key is enough for a recovery
			d.entitle(all, node, delivery.Share.Of(o.Namespace, o.ID()), version)
		}
	}
}

func (d *deliverer) planBuckets(all *plans, nodes []string, classes ...string) {
	for _, class := range classes {
		for _, name := range []string{all.Buckets[class].InUse().Secret, all.Buckets[class].Wanted.Secret} {
			for i := 0; name != "" && i < len(nodes); i++ {
				d.entitle(all, nodes[i], delivery.Credentials.Of(d.Namespace, name), all.versions[client.ObjectKey{Namespace: d.Namespace, Name: name}])
			}
		}
	}
}
