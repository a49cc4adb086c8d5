package orphans

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	"go.opentelemetry.io/otel/trace"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/loops"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/protection"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
)

const (
	// Lifetime is how long a request is valid. An older one was abandoned, or has returned with a backup
	// of etcd, so it is deleted instead of being served.
	Lifetime = 10 * time.Minute
	// readTimeout limits how long an unavailable bucket delays the response.
	readTimeout = 15 * time.Second
	// maxListed is the size of the snapshots in a response. A ConfigMap holds 1 MiB.
	maxListed = 768 << 10
)

// Config holds the dependencies that the controller provides.
type Config struct {
	Live      client.Client
	Cached    cache.Cache
	State     func() *rules.State // the latest state of the cluster, read-only
	Inventory func(namespace, class string) *inventory.Client
	Spans     *telemetry.Recorder
	Logger    *slog.Logger
}

// AddLoop adds the reconciler of requests.
func AddLoop(set *loops.Set, cfg Config) {
	isRequest := predicate.NewTypedPredicateFuncs(func(m *corev1.ConfigMap) bool {
		return m.Namespace == v1alpha1.KeysNamespace && m.Labels[label] != ""
	})
	loops.Add(set, "orphans", loops.FewWorkers, cfg.Reconcile,
		source.Kind(cfg.Cached, &corev1.ConfigMap{}, &handler.TypedEnqueueRequestForObject[*corev1.ConfigMap]{}, isRequest))
}

// Reconcile responds to the request in a ConfigMap.
func (c Config) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	m := &corev1.ConfigMap{}
	if err := c.Live.Get(ctx, req.NamespacedName, m); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	expiry := m.CreationTimestamp.Add(Lifetime)
	if !time.Now().Before(expiry) {
		return reconcile.Result{}, client.IgnoreNotFound(c.Live.Delete(ctx, m))
	} else if _, done := m.Data[keyResponse]; done {
		return reconcile.Result{RequeueAfter: time.Until(expiry)}, nil
	}
	serving, cancel := context.WithDeadline(ctx, expiry)
	defer cancel()
	text, _ := json.Marshal(c.serve(serving, m.Data[keyRequest])) // cannot fail for strings, numbers and times
	m.Data = map[string]string{keyResponse: string(text)}
	return reconcile.Result{}, client.IgnoreNotFound(c.Live.Update(ctx, m))
}

func (c Config) serve(ctx context.Context, text string) (response Response) {
	var r Request
	err := json.Unmarshal([]byte(text), &r)
	ctx, span := c.Spans.Start(ctx, "controller.orphans", trace.WithAttributes(semconv.K8SNamespaceName(r.Namespace)))
	defer func() { telemetry.End(span, err) }()
	report := func(problem error) {
		response.Errors, err = append(response.Errors, rules.OneLine(problem)), problem
	}
	if err = cmp.Or(err, c.checkDeleted(ctx, r.Namespace)); err != nil {
		report(err)
		return response
	}
	listed := 0
	for _, s := range c.list(ctx, r.Namespace, report) {
		if slices.Contains(r.Delete, s.Name) {
			failure := c.delete(ctx, r.Namespace, s)
			if failure == nil {
				response.Deleted = append(response.Deleted, s.Name)
				continue
			}
			report(fmt.Errorf("%s was not deleted: %w", s.Name, failure))
		}
		entry, _ := json.Marshal(s) // likewise
		if listed += len(entry); listed > maxListed {
			response.More++
		} else {
			response.Snapshots = append(response.Snapshots, s)
		}
	}
	return response
}

// checkDeleted returns an error unless the API server confirms that a namespace does not exist.
func (c Config) checkDeleted(ctx context.Context, namespace string) error {
	if len(validation.IsDNS1123Label(namespace)) > 0 {
		return fmt.Errorf("invalid namespace %q; allowed: lowercase letters, digits and -", namespace)
	}
	var found corev1.NamespaceList
	if err := c.Live.List(ctx, &found, client.MatchingFields{"metadata.name": namespace}); err != nil {
		return fmt.Errorf("look up namespace %s: %w", namespace, err)
	} else if len(found.Items) > 0 {
		return fmt.Errorf("namespace %s exists; fix: use its Snapshot objects, with kubectl remora snapshot list -n %[1]s", namespace)
	}
	return nil
}

// list returns a namespace's snapshots in the buckets of all classes, oldest first.
func (c Config) list(ctx context.Context, namespace string, report func(error)) (all []Snapshot) {
	classes, read := c.State().Classes, map[string]bool{"": true}
	for _, class := range slices.Sorted(maps.Keys(classes)) {
		url := classes[class].Bucket.URL
		if read[url] {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, readTimeout)
		inv, err := c.Inventory(namespace, class).Read(ctx)
		if cancel(); err != nil {
			report(fmt.Errorf("cannot read the bucket of class %s: %w", class, err))
			continue
		}
		read[url] = true
		for _, g := range inv.Groups {
			all = append(all, Snapshot{g, class})
		}
	}
	slices.SortStableFunc(all, func(a, b Snapshot) int { return a.Time.Compare(b.Time) })
	return all
}

// delete deletes a snapshot unless something needs it, such as a retained VolumeSnapshotContent.
func (c Config) delete(ctx context.Context, namespace string, s Snapshot) error {
	err := protection.NewGuard(c.Live, namespace).CheckName(ctx, s.Name)
	if err == nil {
		err = c.Inventory(namespace, s.Class).Delete(ctx, s.Name)
	}
	if err != nil && !errors.Is(err, catalogue.ErrNoSnapshot) {
		return err
	}
	c.Logger.Info("deleted a snapshot of a deleted namespace", "namespace", namespace, "snapshot", s.Name, "class", s.Class)
	return nil
}
