package admission

import (
	"context"
	"encoding/json"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/cluster"

	"github.com/remora-storage/remora/internal/apipath"
	"github.com/remora-storage/remora/webhook/spec"
)

// reader gives spec.Owners access to objects of any kind by API server path.
type reader struct{ rest.Interface }

func newReader(k cluster.Cluster) (reader, error) {
	cfg := rest.CopyConfig(k.GetConfig())
	cfg.NegotiatedSerializer = serializer.NewCodecFactory(k.GetScheme()).WithoutConversion()
	c, err := rest.UnversionedRESTClientForConfigAndClient(cfg, k.GetHTTPClient())
	return reader{c}, err
}

// Read implements spec.Reader.
func (r reader) Read(ctx context.Context, path string, into any) (found bool, err error) {
	if err := apipath.Check(path); err != nil {
		return false, err
	}
	data, err := r.Get().AbsPath(path).Do(ctx).Raw()
	if apierrors.IsNotFound(err) {
		return false, nil
	} else if err != nil {
		return false, fmt.Errorf("read %s: %w", path, err)
	}
	return true, json.Unmarshal(data, into)
}

// platformUser reports whether the cluster should assign the sidecar's user ID. Unless user
// decides, it detects OpenShift by its security API group. OpenShift assigns user IDs and rejects
// all others.
func platformUser(ctx context.Context, api spec.Reader, user string) (bool, error) {
	if user == UserFixed || user == UserPlatform {
		return user == UserPlatform, nil
	}
	var group struct{}
	return api.Read(ctx, "/apis/security.openshift.io", &group)
}
