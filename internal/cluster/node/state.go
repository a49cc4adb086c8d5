package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// state is what a restarted plugin needs to know about a pod. It is stored in <plugin
// directory>/state/<uid>.json. The file is not synced, because a node reboot also removes the
// mounts that it describes.
type state struct {
	Pod        podID                 `json:"pod"`
	Admission  *admission            `json:"admission,omitempty"`
	Mounts     map[string]mountState `json:"mounts,omitempty"`
	Disks      string                `json:"disks,omitempty"`
	Locals     map[string]string     `json:"locals,omitempty"`
	Shares     map[string]share      `json:"shares,omitempty"`
	DeviceLost bool                  `json:"deviceLost,omitempty"`
	Remounted  map[string]time.Time  `json:"remounted,omitempty"`
}

type mountState struct {
	Target string `json:"target"`
	Name   string `json:"name"`
	Served bool   `json:"served"`
}

// save writes the pod's state file. The caller holds p.mu.
func (n *node) save(p *pod) error {
	s := state{Pod: p.id, Admission: p.admission.Load(), Mounts: map[string]mountState{}, Disks: p.disks, Locals: p.locals,
		Shares: p.shares}
	p.live.Lock()
	for volume, m := range p.mounts {
		s.Mounts[volume] = mountState{Target: m.target, Name: m.name, Served: p.serving[volume].served}
	}
	p.dirty, s.DeviceLost, s.Remounted = false, p.deviceLost, maps.Clone(p.remounts.at)
	p.live.Unlock()
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	path := n.cfg.stateFile(p.id.UID)
	if err := os.WriteFile(path+".new", append(b, '\n'), 0o600); err != nil {
		return fmt.Errorf("save the state of pod %s: %w", p.id.Name, err)
	}
	return os.Rename(path+".new", path)
}

func (n *node) removeState(uid string) error {
	return errors.Join(remove(n.cfg.stateFile(uid)), remove(filepath.Join(n.runDir(uid), socketName)), remove(n.runDir(uid)),
		n.removeStandInRoot(uid), remove(n.cfg.podDir(uid)))
}

func remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// recover adopts the mounts that a previous plugin process left.
func (n *node) recover() error {
	files, err := filepath.Glob(filepath.Join(n.cfg.pluginDir(), "state", "*.json"))
	if err != nil {
		return err
	}
	for _, file := range files {
		if err := n.recoverPod(file); err != nil {
			// Continue with the other pods. The kubelet can still unpublish this one, because
			// unpublishing needs only the target path.
			n.cfg.Logger.Error("cannot recover a pod's mounts; restart the pod", "state", file, "err", err)
		}
	}
	return nil
}

func (n *node) recoverPod(file string) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var s state
	if err := json.Unmarshal(b, &s); err != nil {
		return err
	}
	if s.Pod.UID != strings.TrimSuffix(filepath.Base(file), ".json") || !podUID.MatchString(s.Pod.UID) {
		return fmt.Errorf("the state file has an invalid or mismatched pod UID %q", s.Pod.UID)
	}
	p := n.pods.lockPod(s.Pod)
	defer n.release(p)
	p.admission.Store(s.Admission)
	p.live.Lock()
	p.deviceLost, p.remounts.at = s.DeviceLost, s.Remounted
	p.live.Unlock()
	for volume, m := range s.Mounts {
		v, _ := s.Admission.byVolume(volume)
		mount, err := holder.Adopt(m.Target, holder.MountOptions{Volume: m.Name, AllowOther: true, ReadOnly: v.readOnly(), Log: n.cfg.Logger})
		if err != nil {
			n.cfg.Logger.Info("skipping a saved mount that cannot be recovered", "mount", m.Target, "why", err)
			continue
		}
		p.add(volume, &mounted{target: m.Target, name: m.Name, mount: mount}, m.Served)
	}
	if p.disks, err = stillMounted(s.Disks); err != nil {
		return err
	}
	for volume, target := range s.Locals {
		if target, err = stillMounted(target); err != nil {
			return err
		}
		p.setLocal(volume, target)
	}
	for volume, shared := range s.Shares {
		if connection, _ := holder.ConnectionAt(shared.Target); connection != 0 { // 0 after an error
			p.setShare(volume, share{shared.Target, connection})
		}
	}
	if p.empty() {
		return nil // the node rebooted, and the kubelet will publish the volumes again
	}
	n.cfg.Logger.Info("recovered a pod's mounts", "namespace", s.Pod.Namespace, "pod", s.Pod.Name, "mounts", len(p.mounts))
	if s.Admission == nil {
		return n.save(p)
	}
	return errors.Join(n.serve(p), n.save(p))
}

// stillMounted returns target if something is mounted there, and "" otherwise.
func stillMounted(target string) (string, error) {
	if target == "" {
		return "", nil
	}
	found, err := host.MountsBelow(target)
	if err != nil || len(found) == 0 {
		return "", err
	}
	return target, nil
}
