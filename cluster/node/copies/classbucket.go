package copies

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/podsocket"
	"github.com/remora-storage/remora/volume"
)

// cachedBucketTimeout limits the wait for the API server when the bucket's settings are cached.
const cachedBucketTimeout = 2 * time.Second

var bucketRef = regexp.MustCompile(`^[^@]+(@[0-9a-f]{24})?$`)

// Bucket implements podsocket.BucketHandler. The name is a volume.BucketRef.
//
// The settings, including the credentials, are cached in memory. The cache is used while the API
// server is unavailable and, for a volume with cold data, if the class no longer names that volume's
// bucket. The URL in a Volume's status is never contacted, because tenants can edit their Volumes.
func (h *Handler) Bucket(ctx context.Context, name string) (podsocket.Bucket, error) {
	ref := volume.BucketRef(name)
	if h.self.Tenant != "" || !bucketRef.MatchString(name) || len(validation.IsDNS1123Subdomain(ref.Class())) > 0 {
		return podsocket.Bucket{}, refused("this process may not read the bucket configuration of class %q", name)
	}
	cached, known := h.s.cachedBucket(ref)
	if known {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cachedBucketTimeout)
		defer cancel()
	}
	b, err := h.s.readBucket(ctx, ref)
	switch {
	case err == nil:
		h.s.cacheBucket(ref.Class(), b)
	case known && (ref.Exact() || !errors.Is(err, podsocket.ErrRefused)):
		return cached, nil
	}
	return b, err
}

// readBucket reads a class and its Secret from the API server.
func (s *Service) readBucket(ctx context.Context, ref volume.BucketRef) (b podsocket.Bucket, _ error) {
	var class struct{ Spec v1alpha1.ClusterPolicy }
	name := ref.Class()
	if _, err := s.cfg.Read(ctx, "/apis/"+v1alpha1.APIVersion+"/volumeclasses/"+name, &class); err != nil {
		return b, err
	}
	named := class.Spec.Bucket
	switch {
	case !ref.Matches(named.URL):
		return b, refused("VolumeClass %s was deleted, or no longer names the bucket that holds the volume's cold "+
			"data; restore the class with the URL in status.cold.bucket of the Volume", name)
	case named.URL != "" && named.Identity != "" && named.Secret == "":
		return podsocket.Bucket{URL: named.URL, Identity: string(named.Identity), Namespaces: class.Spec.Namespaces}, nil
	case named.URL == "" || len(validation.IsDNS1123Subdomain(named.Secret)) > 0:
		return b, refused("VolumeClass %s does not exist or has no valid spec.bucket", name)
	}
	data, err := s.secret(ctx, s.cfg.Namespace, named.Secret)
	b = podsocket.Bucket{URL: named.URL, Secret: s.cfg.Namespace + "/" + named.Secret, Variables: map[string]string{},
		Identity: string(named.Identity), Namespaces: class.Spec.Namespaces}
	for key, value := range data {
		if strings.HasPrefix(key, "AWS_") {
			b.Variables[key] = strings.TrimSpace(string(value))
		}
	}
	noKeys := b.Variables["AWS_ACCESS_KEY_ID"] == "" || b.Variables["AWS_SECRET_ACCESS_KEY"] == ""
	if err == nil && named.Identity != "" && data == nil {
		err = refused("class %s names the Secret %s, which is missing or empty; create it, or remove spec.bucket.secret",
			name, b.Secret)
	} else if err == nil && named.Identity == "" && noKeys {
		err = refused("class %s needs the Secret %s in namespace %s, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
			name, named.Secret, s.cfg.Namespace)
	}
	return b, err
}

// bucketFile returns the path of a cache entry. Namespaces cannot begin with an underscore, so the
// entries do not collide with cached keys.
func (s *Service) bucketFile(ref volume.BucketRef) string {
	return filepath.Join(s.cfg.CacheDir, "_bucket."+string(ref))
}

func (s *Service) cachedBucket(ref volume.BucketRef) (b podsocket.Bucket, known bool) {
	s.bucketCache.Lock()
	defer s.bucketCache.Unlock()
	text, err := os.ReadFile(s.bucketFile(ref))
	return b, err == nil && json.Unmarshal(text, &b) == nil
}

func (s *Service) cacheBucket(class string, b podsocket.Bucket) {
	s.bucketCache.Lock()
	defer s.bucketCache.Unlock()
	text, _ := json.Marshal(b) // plain data, so encoding cannot fail
	for _, ref := range []volume.BucketRef{volume.BucketRef(class),
		volume.ColdBucket(v1alpha1.ColdStatus{Class: class, Bucket: b.URL})} {
		if err := os.WriteFile(s.bucketFile(ref), text, 0o600); err != nil {
			s.cfg.Logger.Warn("cannot cache a bucket's settings for API server outages", "class", class, "err", err)
		}
	}
}
