package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"

	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// denials is a transport that rewrites the API server's message for a missing permission, so that it names
// the role that the user lacks. The error keeps its status code.
type denials struct{ next http.RoundTripper }

var rbacDenial = regexp.MustCompile(`cannot (\w+) resource "([^"]+)" in API group "[^"]*"(?: in the namespace "([^"]+)")?`)

// RoundTrip implements http.RoundTripper.
func (d denials) RoundTrip(q *http.Request) (*http.Response, error) {
	response, err := d.next.RoundTrip(q)
	if err != nil || response.StatusCode != http.StatusForbidden {
		return response, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 1<<20))
	if err != nil {
		return nil, err
	}
	var status metav1.Status
	if _, _, err := scheme.Codecs.UniversalDeserializer().Decode(body, nil, &status); err == nil {
		if m := rbacDenial.FindStringSubmatch(status.Message); m != nil {
			status.TypeMeta, status.Message = metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}, explainDenial(m[1], m[2], m[3])
			body, _ = json.Marshal(status) // plain data, so encoding cannot fail
			response.Header.Set("Content-Type", "application/json")
		}
	}
	response.Body, response.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return response, nil
}

// explainDenial returns the message for a denied request. The namespace is empty at the cluster scope.
func explainDenial(verb, resource, namespace string) string {
	const administrator = "fix: ask an administrator of the cluster to run this command"
	ofTenants := slices.Contains([]string{"pods", "persistentvolumeclaims", v1alpha1.VolumeResource, "snapshots", "storagereports"}, resource)
	reads := slices.Contains([]string{"get", "list", "watch"}, verb) && !strings.Contains(resource, "/") && resource != "secrets"
	switch {
	case namespace == "" && ofTenants:
		return fmt.Sprintf("you may not %s the %s of all namespaces; fix: name your namespace with -n, or ask an administrator", verb, resource)
	case namespace == "":
		return fmt.Sprintf("this command is for administrators, and you may not %s %s; %s", verb, resource, administrator)
	case strings.HasPrefix(namespace, "remora-"):
		return fmt.Sprintf("this command is for administrators, and you may not %s %s in namespace %s; %s", verb, resource, namespace, administrator)
	case reads:
		return fmt.Sprintf("you may not %s %s in namespace %s; fix: name your own namespace with -n, or ask for the role view in %[3]s",
			verb, resource, namespace)
	}
	return fmt.Sprintf("you may not %s %s in namespace %s; fix: name your own namespace with -n, or ask for the role edit in %[3]s",
		verb, resource, namespace)
}

// CheckPortForward returns an error if the API server confirms that the user cannot reach the namespace's sidecars.
func (c *Cluster) CheckPortForward(ctx context.Context) error {
	review, err := c.pods.AuthorizationV1().SelfSubjectAccessReviews().Create(ctx, &authorizationv1.SelfSubjectAccessReview{
		Spec: authorizationv1.SelfSubjectAccessReviewSpec{ResourceAttributes: &authorizationv1.ResourceAttributes{
			Namespace: c.Namespace, Verb: "create", Resource: "pods", Subresource: "portforward"}}}, metav1.CreateOptions{})
	if err == nil && !review.Status.Allowed {
		return errors.New(explainDenial("create", "pods/portforward", c.Namespace))
	}
	return nil
}
