package dev

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/sidecar/status"
	transition "github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// For volumes with several replicas, the supervisor acts as the controller: it records in the
// Volume objects which nodes should have replicas. The sidecars create the replicas and do
// everything else.

func (s *supervisor) volumeStore(namespace string) authority.Files {
	return authority.Files{Dir: s.layout.volumes(namespace)}
}

// objects returns the Volume objects of all namespaces. It skips unreadable objects, which their
// sidecars report.
func (s *supervisor) objects(ctx context.Context) []v1alpha1.Volume {
	dirs, _ := filepath.Glob(s.layout.volumes("*"))
	var all []v1alpha1.Volume
	for _, dir := range dirs {
		list, _ := s.volumeStore(filepath.Base(dir)).List(ctx)
		all = append(all, list...)
	}
	return all
}

// ensureVolumes runs before a pod starts. It creates the Volume objects of the pod's replicated
// volumes and assigns each a replica on the pod's node. Sidecars create and manage single-replica
// volumes themselves.
func (s *supervisor) ensureVolumes(ctx context.Context, p *podSpec) error {
	if err := mkdir(s.layout.volumes(p.namespace), 0o700); err != nil {
		return err
	}
	if err := s.layout.checkRestores(ctx, p); err != nil {
		return err
	}
	for _, v := range p.spec.Volumes {
		if v.HasRemoteMount() { // see joinShared
			continue
		}
		name := p.object(v.Name)
		_, err := s.volumeStore(p.namespace).Get(ctx, name)
		if errors.Is(err, authority.ErrNotFound) {
			// A restored volume starts with a single replica.
			if v.Replicas < 2 || v.Bucket.From != "" {
				continue
			}
			err = s.makeVolume(ctx, p, name, v)
		} else if err == nil {
			err = s.bringReplica(ctx, p, name)
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", name, err)
		}
	}
	return nil
}

func (s *supervisor) makeVolume(ctx context.Context, p *podSpec, name string, v spec.Volume) error {
	if nodes, n := s.nodes(), v.Voters(); len(nodes) < n {
		return fmt.Errorf("%d replicas (including any witness) need %d nodes, but there are %d (%v); "+
			"start remora dev with --nodes %d", n, n, len(nodes), nodes, n)
	}
	o, err := authority.New(p.namespace, name)
	if err != nil {
		return err
	}
	o.Class, o.Size, o.OwnerNode, o.Replicas = v.Class, v.Size, p.node, v.Replicas
	o.Shared, o.Remote, o.Grouped = v.SharedVolume != "", v.Remote, v.Replicas < 2
	c := s.view(ctx, nil, o)
	c.subjects[0].Spec.Witness = v.Witness
	if _, err := c.change(&o, 0); err != nil {
		return fmt.Errorf("place the replicas on the nodes %v: %w", s.nodes(), err)
	}
	_, err = s.volumeStore(p.namespace).Update(ctx, o)
	return err
}

// bringReplica assigns a replica of an existing volume to the node where its pod is about to run.
func (s *supervisor) bringReplica(ctx context.Context, p *podSpec, name string) error {
	nodes := s.nodes()
	_, err := authority.Modify(ctx, s.volumeStore(p.namespace), name, func(o *v1alpha1.Volume) error {
		if !o.UsesReplicaGroup() || !o.Remote && o.OwnerNode == p.node && slices.Contains(o.Nodes, p.node) {
			return authority.ErrUnchanged
		}
		o.Remote, o.Clients, o.OwnerSettings = false, nil, ""
		transition.BringTo(o, p.node, func(node string) bool { return !slices.Contains(nodes, node) })
		return nil
	})
	return err
}

// certify writes the certificate of the process at a place. The certificate lists every volume that
// has, or is assigned, a replica there.
func (s *supervisor) certify(ctx context.Context, title string, at place, pod string) error {
	list, _ := s.volumeStore(at.namespace).List(ctx)
	return s.issuer.issue(title, at.namespace, pod, volumesAt(list, at))
}

func volumesAt(list []v1alpha1.Volume, at place) (names []string) {
	for _, o := range list {
		hasClient := slices.ContainsFunc(o.Clients, func(c v1alpha1.Client) bool { return c.Node == at.node })
		if o.Namespace == at.namespace && o.UsesReplicaGroup() && (hasClient || slices.Contains(o.Nodes, at.node) || transition.HasMember(&o, at.node)) {
			names = append(names, o.Name)
		}
	}
	return names
}

// reconcileInterval is how often certificates and keepers are reconciled with the Volume objects.
const reconcileInterval = 250 * time.Millisecond

// reconcile keeps certificates and keepers consistent with the Volume objects, and replaces the
// replicas of failed nodes when their delay expires. It runs until ctx is done.
func (s *supervisor) reconcile(ctx context.Context) {
	tick := time.NewTicker(reconcileInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		s.reconcileOnce(ctx)
		select {
		case <-ctx.Done():
		case <-tick.C:
		case <-s.reconcileNow:
		}
	}
}

func (s *supervisor) reconcileOnce(ctx context.Context) {
	s.changing.Lock()
	defer s.changing.Unlock()
	s.replaceLost(ctx)
	all := s.objects(ctx)
	s.certifyAll(all)
	nodes := s.nodes()
	places := map[place]bool{}
	for _, o := range all {
		if !o.UsesReplicaGroup() {
			continue
		}
		for _, node := range nodes {
			if slices.Contains(o.Nodes, node) || transition.HasMember(&o, node) {
				places[place{node, o.Namespace}] = true
			}
		}
	}
	for _, at := range s.returnedPlaces() {
		places[at] = true
	}
	s.keepers.want(ctx, places)
}

// certifyAll renews the certificates of all running sidecars and keepers as needed.
func (s *supervisor) certifyAll(all []v1alpha1.Volume) {
	renew := func(title string, at place, pod string) {
		if err := s.issuer.issue(title, at.namespace, pod, volumesAt(all, at)); err != nil {
			s.cfg.Log.Error("cannot write a certificate", "pod", title, "err", err)
		}
	}
	for _, p := range s.pods() {
		if p.instance() != nil {
			want := p.wanted()
			renew(p.title, place{want.node, p.namespace}, p.name)
		}
	}
	for _, k := range s.keepers.list() {
		renew(k.title, k.at, k.name)
	}
}

// hosted queries all sidecars and keepers, and returns the status of the replicas that they serve,
// keyed by replica ID.
func (s *supervisor) hosted(ctx context.Context) map[string]status.Hosted {
	var titles []string
	for _, p := range s.pods() {
		titles = append(titles, p.title)
	}
	for _, k := range s.keepers.list() {
		titles = append(titles, k.title)
	}
	var mu sync.Mutex
	all := map[string]status.Hosted{}
	var asking sync.WaitGroup
	for _, title := range titles {
		asking.Go(func() {
			var b bytes.Buffer
			var pod status.Pod
			if s.getFromSidecar(ctx, title, "/status", &b) != nil || json.Unmarshal(b.Bytes(), &pod) != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, h := range pod.Hosted {
				all[h.ID] = h
			}
		})
	}
	asking.Wait()
	return all
}

// handoverTimeout bounds the wait for other voters before a keeper hands over to a pod.
const handoverTimeout = 10 * time.Second

// awaitOtherVoters waits until every volume that a process serves has all its other voters online
// and in sync. It stops waiting after handoverTimeout, because a volume that stays degraded has a
// problem that waiting does not fix.
func (s *supervisor) awaitOtherVoters(ctx context.Context, title string) {
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	for ctx.Err() == nil {
		waiting := ""
		hosted := s.hosted(ctx)
		for _, o := range s.objects(ctx) {
			if o.Phase != v1alpha1.VolumeReady || o.MajorityLost() || !slices.ContainsFunc(o.Members, func(m v1alpha1.Member) bool { return s.serves(title, &o, m) }) {
				continue
			}
			for _, m := range o.Members {
				if m.Votes() && !m.Lost && !s.serves(title, &o, m) && slices.Contains(s.nodes(), m.Node) && hosted[m.Replica].State != status.InSync {
					waiting = o.Name
				}
			}
		}
		if waiting == "" {
			return
		}
		select {
		case <-ctx.Done():
			s.cfg.Log.Warn("timed out waiting for a volume's other replicas to sync; stopping the keeper anyway",
				"keeper", title, "volume", waiting)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (s *supervisor) serves(processTitle string, o *v1alpha1.Volume, m v1alpha1.Member) bool {
	return title(o.Namespace, m.Pod) == processTitle
}

// forgetOwners clears OwnerNode in the Volume objects whose pods are not part of this run, so that
// whichever process serves the node keeps serving their replicas.
func (s *supervisor) forgetOwners(ctx context.Context) error {
	run := map[string]bool{}
	for _, p := range s.pods() {
		for _, v := range p.spec.Volumes {
			run[p.namespace+"/"+p.object(v.Name)] = true
		}
	}
	var errs []error
	for _, o := range s.objects(ctx) {
		if o.KeeperOwned() { // its pods of the last run have ended
			_, err := authority.Modify(ctx, s.volumeStore(o.Namespace), o.Name, func(o *v1alpha1.Volume) error { o.Clients = nil; return nil })
			errs = append(errs, err)
			continue
		}
		if !o.UsesReplicaGroup() || o.OwnerNode == "" || run[o.Namespace+"/"+o.Name] {
			continue
		}
		_, err := authority.Modify(ctx, s.volumeStore(o.Namespace), o.Name, func(o *v1alpha1.Volume) error { o.OwnerNode = ""; return nil })
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// returnedPlaces returns the places that have disk directories on nodes that came back. Each needs
// a process to manage its old replicas.
func (s *supervisor) returnedPlaces() (all []place) {
	s.mu.Lock()
	returned := slices.Clone(s.placed.Returned)
	s.mu.Unlock()
	for _, node := range returned {
		entries, _ := os.ReadDir(s.layout.node(node))
		for _, e := range entries {
			if at := (place{node, e.Name()}); e.IsDir() && s.layout.hasDisks(at) {
				all = append(all, at)
			}
		}
	}
	return all
}
