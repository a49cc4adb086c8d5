package spec

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/recoverykey"
)

// BucketVariable is the environment variable that passes each volume's BucketUse to the sidecar, as
// a JSON object keyed by volume name. Like TracePolicyVariable, it is separate from --volume
// because older node plugins parse that flag.
const BucketVariable = "REMORA_BUCKET_USE"

// AttrAcceptDataLoss is the volume annotation that lets the restore of AttrFrom complete although
// objects in the bucket are missing or corrupt. Its value is "true" or "false".
const AttrAcceptDataLoss = "accept-data-loss"

// BucketUse holds the bucket settings that a sidecar needs for a volume. It contains neither the
// URL nor the credentials.
type BucketUse struct {
	Class       string `json:"class,omitempty"` // the volume's class, if the class has a bucket URL
	RecoveryKey string `json:"recoveryKey,omitempty"`
	From        string `json:"from,omitempty"` // the value of AttrFrom
	// AcceptDataLoss is the value of AttrAcceptDataLoss.
	AcceptDataLoss bool `json:"acceptDataLoss,omitempty"`
	// EvictAfter is how long unused data stays on disk. Zero means no limit.
	EvictAfter time.Duration `json:"evictAfter,omitempty"`
	// Scrub is bucketScrub of the class. In a cluster, the Volume's status has the current value.
	Scrub v1alpha1.BucketScrub `json:"scrub,omitzero"`
	// Lazy means that From is the snapshot of a claim's dataSource. Older releases restore only those
	// lazily, unless the class evicts.
	Lazy bool `json:"lazy,omitempty"`
	// Full makes the restore of From download all content before the mount. It overrides Lazy.
	Full bool `json:"full,omitempty"`
	// ReadOnly means that the snapshot in From is served in place, without a replica.
	ReadOnly bool `json:"readOnly,omitempty"`
}

// FormatBucketUses returns the value of BucketVariable, or "" if no volume has bucket settings.
func FormatBucketUses(volumes []Volume) string {
	uses := map[string]BucketUse{}
	for _, v := range volumes {
		if v.Bucket != (BucketUse{}) {
			uses[v.Name] = v.Bucket
		}
	}
	if len(uses) == 0 {
		return ""
	}
	text, _ := json.Marshal(uses) // marshaling these types cannot fail
	return string(text)
}

// ParseBucketUses parses the output of FormatBucketUses and sets the Bucket field of each volume.
func ParseBucketUses(text string, volumes []Volume) error {
	var uses map[string]BucketUse
	if err := json.Unmarshal([]byte(cmp.Or(text, "{}")), &uses); err != nil {
		return fmt.Errorf("%s: %w; only the injector should set this variable", BucketVariable, err)
	}
	for i := range volumes {
		volumes[i].Bucket = uses[volumes[i].Name]
	}
	return nil
}

// BucketUsesOf returns the bucket settings of an injected pod, keyed by volume name.
func BucketUsesOf(pod *corev1.Pod) (uses map[string]BucketUse) {
	for _, c := range pod.Spec.InitContainers {
		for _, e := range c.Env {
			if c.Name == reserved && e.Name == BucketVariable {
				// A malformed value is reported by the sidecar, which then fails to start.
				_ = json.Unmarshal([]byte(e.Value), &uses)
			}
		}
	}
	return uses
}

func (c *Class) setBucket(b v1alpha1.BucketSpec) (ps []Problem) {
	b = b.WithDefaults()
	c.Bucket = b
	if b == (v1alpha1.BucketSpec{}) {
		return nil
	}
	// Problems omit the value, which may contain a secret by mistake.
	bad := func(field, what, allowed, fix string) {
		ps = append(ps, Problem{Key: "spec.bucket" + field, What: what, Allowed: allowed, Fix: fix})
	}
	if c.Engine == v1alpha1.EngineLocal {
		bad("", "is set, but the local engine does not support buckets", "no bucket", "remove it")
	}
	const forms = "https://HOST/BUCKET, http://HOST:PORT/BUCKET/PREFIX, s3://BUCKET, gs://BUCKET or azure://ACCOUNT/CONTAINER"
	switch u, err := url.Parse(b.URL); {
	case b.Local:
		ps = append(ps, c.checkLocalBucket()...)
	case b.URL == "" && b.Secret == "" && b.Identity == "": // dev mode needs neither a URL nor a Secret
	case b.URL != "" && !strings.Contains(b.URL, "://"):
		bad(".url", "has no scheme", forms, "prefix the URL with https:// or http://")
	case err != nil || u.Host == "" || !slices.Contains([]string{"http", "https", "s3", "gs", "azure"}, u.Scheme) ||
		u.Scheme != "s3" && u.Scheme != "gs" && strings.Trim(u.Path, "/") == "":
		bad(".url", "is not a valid bucket URL", forms, "use one of the allowed forms")
	case u.User != nil:
		bad(".url", "contains credentials, but all users can read a VolumeClass", forms, "move them to the Secret")
	case u.Query().Has("identity"):
		bad(".url", "has the parameter identity", forms, "use spec.bucket.identity")
	case !slices.Contains([]v1alpha1.BucketIdentity{"", v1alpha1.BucketIdentityAWS, v1alpha1.BucketIdentityGCP, v1alpha1.BucketIdentityAzure}, b.Identity):
		bad(".identity", "is not a known identity", "aws, gcp, azure", "use aws on EKS or EC2, gcp on GKE, and azure on AKS")
	case b.Identity != "" && b.Identity != identityFor(u):
		bad(".identity", "does not match the URL", "gcp for gs:// URLs, azure for azure:// URLs, aws for others", "correct one of them")
	case b.Identity != "" && b.Secret == "":
	case len(validation.IsDNS1123Subdomain(b.Secret)) > 0:
		bad(".secret", "is missing or is not a valid name", "the name of a Secret in Remora's namespace",
			"create a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or with AZURE_STORAGE_KEY, or set spec.bucket.identity")
	}
	const public = "the public key that `remora key new` prints"
	switch _, err := recoverykey.ParsePublic(b.RecoveryKey); {
	case b.RecoveryKey == "" && (c.Sealing == v1alpha1.SealingOff || b.Local):
	case b.RecoveryKey == "":
		bad(".recoveryKey", "is missing, so the snapshots could not be decrypted if the cluster is lost", public,
			"add the public key")
	case recoverykey.IsPrivate(b.RecoveryKey):
		bad(".recoveryKey", "is the private key, but all users can read a VolumeClass", public, "generate a new key")
	case err != nil:
		bad(".recoveryKey", err.Error(), public, "copy it from the first line of the key file")
	}
	switch _, err := recoverykey.ParsePublic(b.RetiredKey); {
	case b.RetiredKey == "":
	case err != nil:
		bad(".retiredKey", "is not a public recovery key", public, "copy the class's previous recoveryKey")
	case b.RecoveryKey == "" || strings.TrimSpace(b.RetiredKey) == strings.TrimSpace(b.RecoveryKey):
		bad(".retiredKey", "has no successor", "a key other than recoveryKey", "set recoveryKey to a new key")
	}
	return ps
}

// identityFor returns the identity of the cloud that a bucket URL belongs to.
func identityFor(u *url.URL) v1alpha1.BucketIdentity {
	switch {
	case u.Scheme == "gs" || strings.HasSuffix(u.Hostname(), ".googleapis.com"):
		return v1alpha1.BucketIdentityGCP
	case u.Scheme == "azure" || strings.HasSuffix(u.Hostname(), ".blob.core.windows.net"):
		return v1alpha1.BucketIdentityAzure
	}
	return v1alpha1.BucketIdentityAWS
}

// checkLocalBucket validates a class with spec.bucket.local.
func (c *Class) checkLocalBucket() (ps []Problem) {
	bad := func(what, allowed, fix string) {
		ps = append(ps, Problem{Key: "spec.bucket.local", What: what, Allowed: allowed, Fix: fix})
	}
	if b := c.Bucket; b.URL != v1alpha1.LocalBucketURL || b.Secret != v1alpha1.LocalBucketName || b.Identity != "" {
		bad("is combined with url, secret or identity", "either the local bucket or another one", "remove local, or those fields")
	}
	if c.Name == v1alpha1.LocalBucketName {
		bad("would make the local bucket depend on itself, because this class stores it", "no bucket, or another one", "remove it")
	}
	if c.EvictAbove > 0 || c.EvictAfter > 0 {
		bad("is combined with evictAbove or evictAfter, which would make reads depend on the bucket's only pod",
			"eviction to an object store", "remove those fields, or use spec.bucket.url")
	}
	return ps
}

func (p *parser) bucket(v *Volume, class Class) {
	key := volumeKey(v.Name, AttrFrom)
	text, given := p.annotations[key]
	v.Bucket = BucketUse{RecoveryKey: class.Bucket.RecoveryKey, From: text, EvictAfter: class.EvictAfter,
		Full: given && class.FullRestore, Scrub: class.BucketScrub}
	if class.Bucket.URL != "" {
		v.Bucket.Class = class.Name
	}
	switch _, err := ParseFrom(text); {
	case !given:
	case err != nil:
		p.bad(key, err.Error(), fromForms, `use, for example, "data-db-0@1" or "@2026-03-01T14:05:00Z"`)
	case class.Engine == v1alpha1.EngineLocal:
		p.bad(key, "is not supported by class "+Quote(class.Name),
			"a class that uses the replicated engine", "choose another class")
	}
	key = volumeKey(v.Name, AttrAcceptDataLoss)
	switch accept, set := p.annotations[key]; {
	case !set || accept == "false":
	case accept != "true":
		p.bad(key, "is not a boolean", `"true" or "false"`, `use "true", with the quotes`)
	case !given:
		p.bad(key, "has no effect without "+volumeKey(v.Name, AttrFrom), "both annotations, or neither", "remove it")
	default:
		v.Bucket.AcceptDataLoss = true
	}
}

// ClassesOf returns the classes of the annotated volumes that a pod's sidecar serves.
func ClassesOf(pod *corev1.Pod) (classes []string) {
	for _, arg := range cmp.Or(SidecarOf(pod), &corev1.Container{}).Args {
		if flag, isVolume := strings.CutPrefix(arg, "--volume="); isVolume {
			if v, err := ParseVolumeFlag(flag); err == nil { // the node plugin reports the error
				classes = append(classes, v.Class)
			}
		}
	}
	return classes
}
