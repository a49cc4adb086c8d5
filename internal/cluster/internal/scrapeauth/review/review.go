// Package review queries the API server whether a bearer token may read Remora's metrics. It is
// separate from package scrapeauth, because the keeper's binary does not contain client-go.
package review

import (
	"context"
	"fmt"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	authentication "k8s.io/client-go/kubernetes/typed/authentication/v1"
	authorization "k8s.io/client-go/kubernetes/typed/authorization/v1"
	"k8s.io/client-go/rest"
)

// Client reviews tokens. It is safe for concurrent use.
type Client struct {
	tokens authentication.TokenReviewInterface
	access authorization.SubjectAccessReviewInterface
}

// New returns a Client. It sends no request.
func New(cfg *rest.Config) (*Client, error) {
	tokens, err := authentication.NewForConfig(cfg)
	if err != nil {
		return nil, err
	}
	access, err := authorization.NewForConfig(cfg)
	if err != nil {
		return nil, err
	}
	return &Client{tokens.TokenReviews(), access.SubjectAccessReviews()}, nil
}

// MayScrape reports whether a token is valid, and its user may get the non-resource URL /metrics.
func (c *Client) MayScrape(ctx context.Context, token string) (bool, error) {
	if token == "" {
		return false, nil
	}
	who, err := c.tokens.Create(ctx, &authenticationv1.TokenReview{Spec: authenticationv1.TokenReviewSpec{Token: token}}, metav1.CreateOptions{})
	if err != nil {
		return false, fmt.Errorf("create a TokenReview: %w", err)
	}
	if !who.Status.Authenticated {
		return false, nil
	}
	user := who.Status.User
	spec := authorizationv1.SubjectAccessReviewSpec{User: user.Username, UID: user.UID, Groups: user.Groups,
		Extra:                 map[string]authorizationv1.ExtraValue{},
		NonResourceAttributes: &authorizationv1.NonResourceAttributes{Path: "/metrics", Verb: "get"}}
	for key, values := range user.Extra {
		spec.Extra[key] = authorizationv1.ExtraValue(values)
	}
	may, err := c.access.Create(ctx, &authorizationv1.SubjectAccessReview{Spec: spec}, metav1.CreateOptions{})
	if err != nil {
		return false, fmt.Errorf("create a SubjectAccessReview: %w", err)
	}
	return may.Status.Allowed, nil
}
