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
	"github.com/remora-storage/remora/sidecar/authority"
)

// BucketAccess is how to get to a bucket: its URL, and the environment variables for credentials,
// certificates and proxies. Paths in them are absolute.
type BucketAccess struct {
	URL       string   `json:"url"`
	Variables []string `json:"variables"` // NAME=VALUE
	// MaxSizes are those of the classes that pods have now, in bytes: a larger volume is not restored.
	MaxSizes map[string]int64 `json:"maxSizes,omitempty"`
}

// flags are what tells sidecars of the bucket: an argument, and variables, which no other user can read.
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

// CheckSize refuses a volume that is too large for its class, if a remora dev on dir knows the class.
func CheckSize(ctx context.Context, dir, class string, size int64) error {
	a, _ := AccessOf(ctx, dir) // without one, the pod is told when it starts
	if most := a.MaxSizes[class]; most > 0 && size > most {
		return fmt.Errorf("the volume had a size of %s, but its class %s now allows only %s, and a volume cannot "+
			"shrink; raise maxSize of the class", humanSize(uint64(size)), class, humanSize(uint64(most)))
	}
	return nil
}

// AccessOf asks the remora dev on dir for its bucket.
func AccessOf(ctx context.Context, dir string) (a BucketAccess, err error) {
	var b bytes.Buffer
	if err := callSupervisor(ctx, dir, http.MethodGet, "/bucket", &b); err != nil {
		return a, err
	}
	return a, json.Unmarshal(b.Bytes(), &a)
}

// Home is where a volume is, or will be, that no pod has yet.
type Home struct {
	Namespace, Name string
	Node            string
	Disks           string // directory of the tenant's disk directories on the node
	Key             string // file
	Objects         authority.Files

	layout layout
}

// Known is what a directory of remora dev knows of a volume that may be gone.
type Known struct {
	Namespace, Name string
	UID, KeyID      string // of its object; "": there is none
	Key             string // the file with its key; "": there is none
	Restoring       bool   // a sidecar has begun to restore it, and has not finished
}

// Lookup finds a volume, called as `remora status` calls it. It makes nothing, and the directory need not be there.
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

// KeyFiles are those of all volumes of a directory, which need not be there.
func KeyFiles(dir string) []string {
	files, _ := filepath.Glob(filepath.Join(layout(dir).keys("*"), "*.key"))
	return files
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// split is the namespace and the name of a volume as `remora status` calls it.
func split(volumeTitle string) (namespace, name string) {
	if namespace, name, ok := strings.Cut(volumeTitle, "."); ok {
		return namespace, name
	}
	return "default", volumeTitle
}

// HomeOf finds the home of a volume, called as `remora status` calls it, in a directory that need not be there. A remora dev may run on it.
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
	placed.grow(1) // names are given in order: the first remora dev here gives the same
	h.Node = placed.Nodes[0]
	for pod := h.Name; pod != ""; { // a volume is called <volume>-<pod>, and a known pod keeps its node
		_, pod, _ = strings.Cut(pod, "-")
		if node := placed.Pods[h.Namespace+"/"+pod]; slices.Contains(placed.Nodes, node) {
			h.Node = node
			break
		}
	}
	h.Disks, h.Key, h.Objects = l.disks(h.Node, h.Namespace), filepath.Join(l.keys(h.Namespace), h.Name+".key"), authority.Files{Dir: l.volumes(h.Namespace)}
	return h, errors.Join(mkdir(h.Disks, 0o700), mkdir(filepath.Dir(h.Key), 0o700), mkdir(h.Objects.Dir, 0o700))
}

// homes are the nodes of volumes of one copy: a new pod that has one runs there.
func (l layout) homes(ctx context.Context) map[string]string {
	homes := map[string]string{}
	dirs, _ := filepath.Glob(l.volumes("*"))
	for _, dir := range dirs {
		list, _ := authority.Files{Dir: dir}.List(ctx) // one that cannot be read is its sidecar's to report
		for _, o := range list {
			if !o.Several() && len(o.Members) == 1 && o.Phase == v1alpha1.VolumeReady {
				homes[o.Namespace+"/"+o.Name] = o.Members[0].Node
			}
		}
	}
	return homes
}
