package node

import (
	"sync"
	"time"
)

// podTable holds the pods that have volumes on this node.
type podTable struct {
	mu    sync.Mutex
	byUID map[string]*pod
}

// get returns the pod with the given UID without locking it, or nil.
func (t *podTable) get(uid string) *pod {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byUID[uid]
}

// remove deletes a pod from the table. The caller holds pod.mu and has set pod.gone.
func (t *podTable) remove(uid string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byUID, uid)
}

// lockPod returns the pod with pod.mu held, and adds it to the table first if needed.
func (t *podTable) lockPod(id podID) *pod {
	for {
		t.mu.Lock()
		p := t.byUID[id.UID]
		if p == nil {
			p = newPod(id)
			t.byUID[id.UID] = p
		}
		t.mu.Unlock()
		p.mu.Lock()
		if !p.gone {
			return p
		}
		p.mu.Unlock()
	}
}

// knownPod returns the pod with pod.mu held, or nil if the pod is not in the table.
func (t *podTable) knownPod(uid string) *pod {
	p := t.get(uid)
	if p == nil {
		return nil
	}
	p.mu.Lock()
	if p.gone {
		p.mu.Unlock()
		return nil
	}
	return p
}

func (t *podTable) allPods() []*pod {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make([]*pod, 0, len(t.byUID))
	for _, p := range t.byUID {
		all = append(all, p)
	}
	return all
}

func (t *podTable) count(match func(*serving) bool) int {
	count := 0
	for _, p := range t.allPods() {
		p.live.Lock()
		for _, s := range p.serving {
			if match(s) {
				count++
			}
		}
		p.live.Unlock()
	}
	return count
}

// unserved counts the mounts that are waiting for a sidecar and whose descriptor only the plugin
// holds. These mounts would break if the plugin stopped now.
func (t *podTable) unserved(hangBudget time.Duration) int {
	count := 0
	for _, p := range t.allPods() {
		p.live.Lock()
		for _, s := range p.serving {
			if s.served && !s.now && !s.aborted && !s.mount.Orphan() && time.Since(s.since) < hangBudget {
				count++
			}
		}
		p.live.Unlock()
	}
	return count
}

// usesDisk reports whether a pod on this node has been granted the disk directory. This includes a
// force-deleted pod whose volumes the kubelet has not unpublished yet.
func (t *podTable) usesDisk(namespace, disk string) bool {
	for _, p := range t.allPods() {
		if p.id.Namespace != namespace {
			continue
		}
		if _, ok := p.admission.Load().find(func(v admitted) bool { return v.Disk == disk }); ok {
			return true
		}
	}
	return false
}
