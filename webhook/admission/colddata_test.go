package admission

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	admissionv1 "k8s.io/api/admission/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestClassKeepsItsColdBucket(t *testing.T) {
	scheme := runtime.NewScheme()
	require.NoError(t, v1alpha1.AddToScheme(scheme))
	o := volumetest.Ready("db-0", "n1")
	o.Status.Cold = v1alpha1.ColdStatus{Class: "cold", Bucket: "s3://first"}
	h := updates{classes: &classes{cached: fake.NewClientBuilder().WithScheme(scheme).WithObjects(o).Build()}}
	class := func(name, url, secret string) []byte {
		return fmt.Appendf(nil, `{"metadata": {"name": %q}, "spec": {"sealing": "off", "bucket": {"url": %q, "secret": %q}}}`,
			name, url, secret)
	}
	for _, c := range []struct{ what, name, from, to, refusal string }{
		{"new credentials", "cold", "s3://first", "s3://first", ""},
		{"new URL", "cold", "s3://first", "s3://second", "is not the bucket that holds cold data of Volume shop/data-db-0"},
		{"back to the volume's URL", "cold", "s3://second", "s3://first", ""},
		{"deletion", "cold", "s3://first", "", "cannot be deleted"},
		{"deletion of another class", "other", "s3://first", "", ""},
	} {
		var req admission.Request
		req.Name, req.Kind.Kind, req.Operation = c.name, v1alpha1.KindVolumeClass, admissionv1.Delete
		if req.OldObject.Raw = class(c.name, c.from, "old"); c.to != "" {
			req.Operation, req.Object.Raw = admissionv1.Update, class(c.name, c.to, "new")
		}
		r, _ := h.validate(t.Context(), req)
		require.Equal(t, c.refusal == "", r.Allowed, "%s: %s", c.what, r.Result.Message)
		require.Contains(t, r.Result.Message, c.refusal, c.what)
	}
}
