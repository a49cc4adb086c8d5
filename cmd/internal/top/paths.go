package top

import (
	"context"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strconv"

	"golang.org/x/sync/errgroup"
)

// Paths returns the paths of a volume's inodes that its sidecar knows. scan makes it search the whole volume.
func Paths(ctx context.Context, s Sidecars, pod, volume string, scan bool, inodes ...string) (paths map[string]string, _ error) {
	query := url.Values{"volume": {volume}, "inode": inodes}
	if scan {
		query.Set("scan", "")
	}
	b, err := s.Get(ctx, pod, "/paths?"+query.Encode())
	if err != nil {
		return nil, err
	}
	return paths, json.Unmarshal(b, &paths)
}

// namer collects the inodes that need a path, for one request per volume.
type namer map[[2]string]map[string][]*string

func (n namer) want(pod, volume, inode string, path *string) {
	if _, err := strconv.ParseUint(inode, 10, 64); err != nil {
		return
	}
	const limit = 64 // of the sidecar
	key := [2]string{pod, volume}
	if n[key] == nil {
		n[key] = map[string][]*string{}
	}
	if len(n[key]) < limit || n[key][inode] != nil {
		n[key][inode] = append(n[key][inode], path)
	}
}

func (n namer) resolve(ctx context.Context, s Sidecars) {
	var all errgroup.Group
	for key, wanted := range n {
		all.Go(func() error {
			paths, err := Paths(ctx, s, key[0], key[1], false, slices.Collect(maps.Keys(wanted))...)
			for inode, path := range paths {
				for _, target := range wanted[inode] {
					*target = path
				}
			}
			return err
		})
	}
	_ = all.Wait() // the inode numbers remain
}

// NameFiles sets the Path of the requests whose files the sidecars can find.
func NameFiles(ctx context.Context, s Sidecars, requests []Request) {
	n := namer{}
	for i, q := range requests {
		n.want(q.Pod, q.Volume, q.Attributes["file.inode"], &requests[i].Path)
	}
	n.resolve(ctx, s)
}

func nameDirectories(ctx context.Context, s Sidecars, volumes []Volume) {
	n := namer{}
	for _, v := range volumes {
		for i, d := range v.Directories {
			n.want(v.Pod, v.Volume, d.Directory, &v.Directories[i].Path)
		}
	}
	n.resolve(ctx, s)
}
