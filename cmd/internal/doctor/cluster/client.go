// Package cluster implements `remora doctor` for a Kubernetes cluster. It inspects the installation
// and the pods that request volumes, and creates a test pod as a dry run.
package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
)

// requestTimeout bounds each request to the API server.
const requestTimeout = 15 * time.Second

// api is a minimal API server client that addresses objects by path.
type api struct{ rest.Interface }

func connect(cfg *rest.Config) (api, error) {
	cfg = rest.CopyConfig(cfg)
	cfg.UserAgent, cfg.Timeout = "remora-doctor", requestTimeout
	cfg.NegotiatedSerializer = scheme.Codecs.WithoutConversion()
	c, err := rest.UnversionedRESTClientFor(cfg)
	return api{c}, err
}

// read decodes the object at path into the value into. It returns false if the object does not
// exist.
func (a api) read(ctx context.Context, path string, into any) (bool, error) {
	err := decode(a.Get().AbsPath(path).Do(ctx), into)
	if apierrors.IsNotFound(err) {
		return false, nil
	} else if err != nil {
		return false, fmt.Errorf("read %s: %w", path, err)
	}
	return true, nil
}

// each calls visit for every object of the list at path. It requests the list in pages, so that its
// size does not matter.
func each[T any](ctx context.Context, a api, path string, visit func(*T)) error {
	for next := ""; ; {
		var page struct {
			Metadata metav1.ListMeta
			Items    []T
		}
		request := a.Get().AbsPath(path).Param("limit", "500").Param("continue", next)
		if err := decode(request.Do(ctx), &page); apierrors.IsNotFound(err) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read %s: %w", path, err)
		}
		for i := range page.Items {
			visit(&page.Items[i])
		}
		if next = page.Metadata.Continue; next == "" {
			return nil
		}
	}
}

// try creates an object as a dry run, so that it passes admission but is not stored.
func (a api) try(ctx context.Context, path string, object, into any) error {
	body, err := json.Marshal(object)
	if err != nil {
		return err
	}
	return decode(a.Post().AbsPath(path).Param("dryRun", "All").SetHeader("Content-Type", "application/json").Body(body).Do(ctx), into)
}

func decode(r rest.Result, into any) error {
	// Unlike the error from Raw, this error includes the API server's message.
	if err := r.Error(); err != nil {
		return err
	}
	b, err := r.Raw()
	if err != nil {
		return err
	}
	return json.Unmarshal(b, into)
}
