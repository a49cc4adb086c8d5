package dev

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
)

// BucketAccess holds what a process needs to reach the bucket: its URL, and the environment
// variables for credentials, certificates and proxies. Paths in the variables are absolute.
type BucketAccess struct {
	URL       string   `json:"url"`
	Variables []string `json:"variables"` // NAME=VALUE
	// MaxSizes maps each class in use to its maximum volume size in bytes. A larger volume cannot
	// be restored.
	MaxSizes map[string]int64 `json:"maxSizes,omitempty"`
}

// flags returns the arguments and environment variables that give a sidecar access to the bucket.
// Credentials go into variables, which other users cannot read.
func (b *Bucket) flags() (args, variables []string) {
	if b == nil {
		return nil, nil
	}
	return []string{"--bucket=" + b.Access.URL}, b.Access.Variables
}

func (s *supervisor) bucketAccess() (BucketAccess, error) {
	if s.cfg.Bucket == nil {
		return BucketAccess{}, errors.New("this remora dev has no bucket")
	}
	a := s.cfg.Bucket.Access
	a.MaxSizes = map[string]int64{}
	for _, p := range s.pods() {
		for _, v := range p.spec.Volumes {
			a.MaxSizes[v.Class] = v.MaxSize
		}
	}
	return a, nil
}

// CheckSize rejects a volume size that exceeds the class's maximum, provided that a `remora dev` on
// dir knows the class.
func CheckSize(ctx context.Context, dir, class string, size int64) error {
	// If `remora dev` is not running, the size is checked when the pod starts.
	a, _ := AccessOf(ctx, dir)
	if most := a.MaxSizes[class]; most > 0 && size > most {
		return fmt.Errorf("the volume had a size of %s, but its class %s now allows only %s, and a volume cannot "+
			"shrink; raise maxSize of the class", humanSize(uint64(size)), class, humanSize(uint64(most)))
	}
	return nil
}

// AccessOf returns the bucket configuration of the `remora dev` that runs on dir.
func AccessOf(ctx context.Context, dir string) (a BucketAccess, err error) {
	var b bytes.Buffer
	if err := callSupervisor(ctx, dir, http.MethodGet, "/bucket", &b); err != nil {
		return a, err
	}
	return a, json.Unmarshal(b.Bytes(), &a)
}

// Home is the location in a dev directory of a volume that no pod uses yet.
type Home struct {
	Namespace, Name string
	Node            string
	Disks           string // directory that holds the tenant's disk directories on Node
	Key             string // path of the key file
	Objects         authority.Files

	layout layout
}

// Known is what a dev directory records about a volume, which may no longer exist.
type Known struct {
	Namespace, Name string
	UID, KeyID      string // from the Volume object; empty if there is none
	Key             string // path of the key file; empty if there is none
	Restoring       bool   // a sidecar has begun a restore and not finished it
}

// Lookup returns what dir records about the volume with the given title. It creates nothing, and
// dir need not exist.
func Lookup(ctx context.Context, dir, volumeTitle string) (Known, error) {
	k := Known{}
	k.Namespace, k.Name = split(volumeTitle)
	l := layout(dir)
	o, err := authority.Files{Dir: l.volumes(k.Namespace)}.Get(ctx, k.Name)
	if err != nil && !errors.Is(err, authority.ErrNotFound) {
		return k, err
	}
	k.UID, k.KeyID = o.UID, o.KeyID
	k.Restoring = o.Phase == v1alpha1.VolumePending && o.RestoredFrom != ""
	if key := filepath.Join(l.keys(k.Namespace), k.Name+".key"); fileExists(key) {
		k.Key = key
	}
	return k, nil
}

// KeyFiles returns the key files of all volumes in dir, which need not exist.
func KeyFiles(dir string) []string {
	files, _ := filepath.Glob(filepath.Join(layout(dir).keys("*"), "*.key"))
	return files
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// split returns the namespace and name of a volume's title.
func split(volumeTitle string) (namespace, name string) {
	if namespace, name, ok := strings.Cut(volumeTitle, "."); ok {
		return namespace, name
	}
	return "default", volumeTitle
}

// HomeOf chooses the node for the volume with the given title and creates the directories that it
// needs, including dir. It is safe to call while `remora dev` runs on dir.
func HomeOf(dir, volumeTitle string) (Home, error) {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return Home{}, fmt.Errorf("--dir %s: %w", dir, err)
	}
	if err := os.MkdirAll(abs, 0o755); err != nil {
		return Home{}, unusable(dir, err)
	}
	if abs, err = filepath.EvalSymlinks(abs); err != nil {
		return Home{}, unusable(dir, err)
	}
	l := layout(abs)
	h := Home{layout: l}
	h.Namespace, h.Name = split(volumeTitle)
	placed, err := loadPlacement(l.placement())
	if err != nil {
		return h, err
	}
	// Node names are assigned in order, so the first `remora dev` on dir chooses the same name.
	placed.grow(1)
	h.Node = placed.Nodes[0]
	// A volume is named <volume>-<pod>. If a suffix matches a known pod, use that pod's node.
	for pod := h.Name; pod != ""; {
		_, pod, _ = strings.Cut(pod, "-")
		if node := placed.Pods[h.Namespace+"/"+pod]; slices.Contains(placed.Nodes, node) {
			h.Node = node
			break
		}
	}
	h.Disks, h.Key, h.Objects = l.disks(h.Node, h.Namespace), filepath.Join(l.keys(h.Namespace), h.Name+".key"), authority.Files{Dir: l.volumes(h.Namespace)}
	return h, errors.Join(mkdir(h.Disks, 0o700), mkdir(filepath.Dir(h.Key), 0o700), mkdir(h.Objects.Dir, 0o700))
}

// homes returns the node of each single-replica volume, keyed by <namespace>/<Volume>.
func (l layout) homes(ctx context.Context) map[string]string {
	homes := map[string]string{}
	dirs, _ := filepath.Glob(l.volumes("*"))
	for _, dir := range dirs {
		// The sidecar reports an unreadable Volume object.
		list, _ := authority.Files{Dir: dir}.List(ctx)
		for _, o := range list {
			if !o.UsesReplicaGroup() && len(o.Members) == 1 && o.Phase == v1alpha1.VolumeReady {
				homes[o.Namespace+"/"+o.Name] = o.Members[0].Node
			}
		}
	}
	return homes
}
