// Package classbucket looks up the bucket of a VolumeClass and its credentials for the node's keeper.
package classbucket

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/internal/cluster/node/internal/secrets"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
)

// Config configures a Source. All fields are required.
type Config struct {
	Namespace string // the namespace in which Remora is installed
	CacheDir  string // a directory in memory that outlives the process
	Read      kube.ReadFunc
	// Credentials returns the data of a Secret in that namespace; see secrets.Inbox.
	Credentials func(ctx context.Context, secret string) (map[string][]byte, error)
	Logger      *slog.Logger
}

// Source looks buckets up. It is safe for concurrent use.
type Source struct {
	cfg Config
	mu  sync.Mutex // guards the files in Config.CacheDir
}

// New returns a Source.
func New(cfg Config) *Source { return &Source{cfg: cfg} }

// cachedBucketTimeout limits the wait for the API server when the bucket's settings are cached.
const cachedBucketTimeout = 2 * time.Second

// deliveryTimeout is how long the credentials of a class may take to arrive after its first volume.
const deliveryTimeout = time.Second

var bucketRef = regexp.MustCompile(`^[^@+]+([@+][0-9a-f]{24})?$`)

// Get returns the bucket that name refers to, or podsocket.ErrRefused. The name is a volume.BucketRef.
//
// The settings, including the credentials, are cached in memory. The cache is used while the API
// server is unavailable and, for a volume with cold data, if the class no longer names that volume's
// bucket. The URL in a Volume's status is never contacted, because tenants can edit their Volumes.
func (s *Source) Get(ctx context.Context, name string) (podsocket.Bucket, error) {
	ref := volume.BucketRef(name)
	if !bucketRef.MatchString(name) || len(validation.IsDNS1123Subdomain(ref.Class())) > 0 {
		return podsocket.Bucket{}, podsocket.Refusef("this process may not read the bucket configuration of class %q", name)
	}
	cached, known := s.cached(ref)
	if known {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cachedBucketTimeout)
		defer cancel()
	}
	var class volumeClass
	var b podsocket.Bucket
	_, err := s.cfg.Read(ctx, "/apis/"+v1alpha1.APIVersion+"/volumeclasses/"+ref.Class(), &class)
	if err == nil {
		b, err = s.resolve(ctx, ref, class)
	}
	if b.Withheld && known && cached.Secret == b.Secret {
		b.Withheld, b.Variables, b.Address = false, cached.Variables, cached.Address
	}
	switch refused := errors.Is(err, podsocket.ErrRefused); {
	case ref.Direct():
	case err == nil && b.Withheld:
		b.Paused = class.Status.Bucket.Paused
	case err == nil:
		b.Paused = class.Status.Bucket.Paused
		s.store(volume.RefsInUse(ref.Class(), class.Spec.Bucket, class.Status.Bucket), b)
	case known && (ref.Exact() || !refused):
		_, inUse := ref.Resolve(class.Spec.Bucket, class.Status.Bucket)
		cached.Detached = refused && !inUse
		return cached, nil
	}
	return b, err
}

// volumeClass has the fields of a VolumeClass that concern its bucket.
type volumeClass struct {
	Spec   v1alpha1.ClusterPolicy
	Status v1alpha1.VolumeClassStatus
}

// resolve finds a bucket of a class, with the credentials that the controller has delivered.
func (s *Source) resolve(ctx context.Context, ref volume.BucketRef, class volumeClass) (b podsocket.Bucket, _ error) {
	name := ref.Class()
	named, found := ref.Resolve(class.Spec.Bucket, class.Status.Bucket)
	switch {
	case !found && ref.Direct():
		return b, podsocket.Refusef("spec.bucket of VolumeClass %s has changed", name)
	case !found:
		return b, podsocket.Refusef("VolumeClass %s was deleted, or no longer names the bucket that holds the volume's cold "+
			"data; restore the class with the URL in status.cold.bucket of the Volume", name)
	case named.URL != "" && named.Identity != "" && named.Secret == "":
		return podsocket.Bucket{URL: named.URL, Identity: string(named.Identity), Namespaces: class.Spec.Namespaces}, nil
	case named.URL == "" || len(validation.IsDNS1123Subdomain(named.Secret)) > 0:
		return b, podsocket.Refusef("VolumeClass %s does not exist or has no valid spec.bucket", name)
	}
	timeout := deliveryTimeout
	if class.Status.Bucket.Paused { // the controller waits for every keeper
		timeout = 0
	}
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	data, err := s.cfg.Credentials(waiting, named.Secret)
	b = podsocket.Bucket{URL: named.URL, Secret: s.cfg.Namespace + "/" + named.Secret, Variables: map[string]string{},
		Identity: string(named.Identity), Namespaces: class.Spec.Namespaces}
	if b.Withheld = errors.Is(err, secrets.ErrNotDelivered); b.Withheld {
		return b, nil
	}
	for key, value := range data {
		b.Variables[key] = strings.TrimSpace(string(value))
	}
	noKeys := b.Variables["AWS_ACCESS_KEY_ID"] == "" || b.Variables["AWS_SECRET_ACCESS_KEY"] == ""
	noKeys = noKeys && b.Variables[delivery.AzureKey] == ""
	if err == nil && named.URL == v1alpha1.LocalBucketURL {
		b.Address, err = s.localAddress(ctx, name, noKeys)
	} else if err == nil && named.Identity != "" && data == nil {
		err = podsocket.Refusef("class %s names the Secret %s, which is missing or empty; create it, or remove spec.bucket.secret",
			name, b.Secret)
	} else if err == nil && named.Identity == "" && noKeys {
		err = podsocket.Refusef("class %s needs the Secret %s in namespace %s, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "+
			"or with %s for Azure", name, named.Secret, s.cfg.Namespace, delivery.AzureKey)
	}
	return b, err
}

// localAddress returns the address of the local bucket's Service, which spares keepers the cluster's DNS.
func (s *Source) localAddress(ctx context.Context, class string, noKeys bool) (_ string, err error) {
	var service struct{ Spec struct{ ClusterIP string } }
	if !noKeys { // otherwise the permission to read the Service is missing too
		const name = v1alpha1.LocalBucketName
		_, err = s.cfg.Read(ctx, "/api/v1/namespaces/"+name+"/services/"+name, &service)
	}
	if err == nil && service.Spec.ClusterIP == "" {
		err = podsocket.Refusef("class %s uses the local bucket, which is not installed; set the Helm value localBucket.enabled", class)
	}
	return net.JoinHostPort(service.Spec.ClusterIP, "443"), err
}

// file returns the path of a cache entry. Namespaces cannot begin with an underscore, so the
// entries do not collide with cached keys.
func (s *Source) file(ref volume.BucketRef) string {
	return filepath.Join(s.cfg.CacheDir, "_bucket."+string(ref))
}

func (s *Source) cached(ref volume.BucketRef) (b podsocket.Bucket, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	text, err := os.ReadFile(s.file(ref))
	return b, err == nil && json.Unmarshal(text, &b) == nil
}

func (s *Source) store(refs []volume.BucketRef, b podsocket.Bucket) {
	s.mu.Lock()
	defer s.mu.Unlock()
	text, _ := json.Marshal(b) // plain data, so encoding cannot fail
	for _, ref := range refs {
		if err := os.WriteFile(s.file(ref), text, 0o600); err != nil {
			s.cfg.Logger.Warn("cannot cache a bucket's settings for API server outages", "class", ref.Class(), "err", err)
		}
	}
}
