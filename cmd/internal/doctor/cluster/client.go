// Package cluster is `remora doctor` in a Kubernetes: it reads what is installed and who asks for volumes, and has the API server try one pod without
// keeping it.
package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
)

// patience bounds one question to the API server.
const requestTimeout = 15 * time.Second

// api asks the API server by path.
type api struct{ rest.Interface }

func connect(cfg *rest.Config) (api, error) {
	cfg = rest.CopyConfig(cfg)
	cfg.UserAgent, cfg.Timeout = "remora-doctor", requestTimeout
	cfg.NegotiatedSerializer = scheme.Codecs.WithoutConversion()
	c, err := rest.UnversionedRESTClientFor(cfg)
	return api{c}, err
}

// read fills into; false if there is no such object.
func (a api) read(ctx context.Context, path string, into any) (bool, error) {
	err := decode(a.Get().AbsPath(path).Do(ctx), into)
	if apierrors.IsNotFound(err) {
		return false, nil
	} else if err != nil {
		return false, fmt.Errorf("read %s: %w", path, err)
	}
	return true, nil
}

// try has the API server admit an object, and forget it.
func (a api) try(ctx context.Context, path string, object, into any) error {
	body, err := json.Marshal(object)
	if err != nil {
		return err
	}
	return decode(a.Post().AbsPath(path).Param("dryRun", "All").SetHeader("Content-Type", "application/json").Body(body).Do(ctx), into)
}

func decode(r rest.Result, into any) error {
	if err := r.Error(); err != nil { // has what the API server says; that of Raw has not
		return err
	}
	b, err := r.Raw()
	if err != nil {
		return err
	}
	return json.Unmarshal(b, into)
}
