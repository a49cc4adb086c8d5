package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/portforward"
	"github.com/remora-storage/remora/cmd/internal/warm"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/sidecar/status"
)

const (
	tieringTimeout  = 5 * time.Second // for the figures of all volumes
	tieringRequests = 16              // concurrent port-forwards
)

// evictingClasses returns the names of the classes that evict, or nil if the user may not list
// classes.
func (c *Cluster) evictingClasses(ctx context.Context) map[string]bool {
	var list unstructured.UnstructuredList
	list.SetAPIVersion(v1alpha1.Group + "/" + v1alpha1.Version)
	list.SetKind(v1alpha1.KindVolumeClass + "List")
	if c.Objects.List(ctx, &list) != nil {
		return nil
	}
	evicting := map[string]bool{}
	for _, class := range list.Items {
		spec, _ := class.Object["spec"].(map[string]any)
		evicting[class.GetName()] = spec["evictAbove"] != nil || spec["evictAfter"] != nil
	}
	return evicting
}

// Sidecars returns the client for the sidecars of a namespace. Clients are reused, so that repeated
// calls of Status share their port-forward connections.
func (c *Cluster) Sidecars(namespace string) (*portforward.Sidecars, error) {
	if s, ok := c.forwards.Load(namespace); ok {
		return s.(*portforward.Sidecars), nil
	}
	config := *c.REST
	config.Timeout = 0 // a port-forward may last longer than any request
	s, err := portforward.New(&config, namespace)
	if err == nil {
		c.forwards.Store(namespace, s)
	}
	return s, err
}

// addTiering reads the tiering figures from the sidecars of the volumes that may have cold data.
func (c *Cluster) addTiering(ctx context.Context, all []VolumeStatus) {
	ctx, cancel := context.WithTimeout(ctx, tieringTimeout)
	defer cancel()
	var requests errgroup.Group
	requests.SetLimit(tieringRequests)
	for i := range all {
		v := &all[i]
		if !v.tiered || v.Pod == "" {
			continue
		}
		s, err := c.Sidecars(v.Namespace)
		if v.tieringErr = err; err == nil {
			requests.Go(func() error {
				v.Tiering, v.tieringErr = readTiering(ctx, s, v.Pod, v.Name)
				return nil
			})
		}
	}
	_ = requests.Wait() // each volume has its own error
}

func readTiering(ctx context.Context, s *portforward.Sidecars, pod, volume string) (*status.Tiering, error) {
	v, err := readVolume(ctx, s, pod, volume)
	return v.Tiering, err
}

// readVolume returns what a pod's sidecar reports about a volume, which is zero if it reports nothing.
func readVolume(ctx context.Context, s *portforward.Sidecars, pod, volume string) (status.Volume, error) {
	var report status.Pod
	b, err := s.Get(ctx, pod, "/status")
	if err == nil {
		err = json.Unmarshal(b, &report)
	}
	for _, v := range report.Volumes {
		if v.Volume == volume {
			return v, err
		}
	}
	return status.Volume{}, err
}

// ownerSidecars returns the client that reaches the sidecar of o.Status.OwnerPod, or why no sidecar can
// perform an action on the volume, such as "warm it".
func (c *Cluster) ownerSidecars(ctx context.Context, o *v1alpha1.VolumeObject, name, action string,
) (*portforward.Sidecars, error) {
	if o.KeeperOwned() {
		return nil, fmt.Errorf("volume %s is shared across nodes or mounted remotely, so no pod's sidecar can %s; "+
			"read the files in one of its pods instead", name, action)
	}
	s, err := c.Sidecars(o.Namespace)
	if err != nil {
		return nil, err
	}
	running, err := s.Pods(ctx)
	if err == nil && !slices.Contains(running, o.Status.OwnerPod) {
		err = fmt.Errorf("no running pod uses volume %s, and only a pod's sidecar can %s; "+
			"start a pod that mounts the volume, and retry", name, action)
	}
	return s, err
}

// Warm downloads the cold data of a volume or claim, or of a path in it, to the node of its pod.
func (c *Cluster) Warm(ctx context.Context, name, path string) error {
	o, err := c.VolumeOrClaim(ctx, name)
	if err != nil {
		return err
	}
	s, err := c.ownerSidecars(ctx, o, name, "warm it")
	if err != nil {
		return err
	}
	err = warm.Run(ctx, s, warm.Request{Pod: o.Status.OwnerPod, Volume: o.Name, Path: path}, c.Out)
	if errors.Is(err, portforward.ErrHostNetwork) {
		return fmt.Errorf("warm %s: pod %s has hostNetwork: true, so its sidecar has no port; "+
			"read the files in the pod instead", name, o.Status.OwnerPod)
	}
	return err
}

// VerifyCold makes the sidecar of a volume or claim download its cold data, and prints the files whose
// content is missing from the bucket. It returns an error if there are any.
func (c *Cluster) VerifyCold(ctx context.Context, name string) error {
	o, err := c.VolumeOrClaim(ctx, name)
	if err != nil {
		return err
	}
	s, err := c.ownerSidecars(ctx, o, name, "verify its cold data")
	if err != nil {
		return err
	}
	var verdict struct {
		Bytes     uint64
		Lost      []string
		Damage    string
		Elsewhere bool
	}
	query := url.Values{"volume": {o.Name}, "read": {"true"}}.Encode()
	body, err := s.Post(ctx, o.Status.OwnerPod, "/verify-cold?"+query)
	if err == nil {
		defer body.Close()
		err = json.NewDecoder(body).Decode(&verdict)
	}
	if err != nil {
		return fmt.Errorf("verify the cold data of %s: pod %s: %w", name, o.Status.OwnerPod, err)
	}
	for _, path := range verdict.Lost {
		c.PrintLine("%s: content of %q is missing from the bucket", name, path)
	}
	switch damage := plain.Line(verdict.Damage); {
	case verdict.Elsewhere:
		return fmt.Errorf("%s: cold data is NOT IN THIS BUCKET, and is probably intact elsewhere: %s; fix: restore the "+
			"class's bucket, and recreate the pod", name, damage)
	case len(verdict.Lost) > 0:
		return fmt.Errorf("%s: %s; fix: put the objects back from a backup or from older object versions. Only if you "+
			"have neither, delete or overwrite the files named above", name, damage)
	}
	c.PrintLine("%s, %s of cold data: ok", name, status.FormatBytes(verdict.Bytes))
	return nil
}
