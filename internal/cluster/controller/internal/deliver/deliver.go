// Package deliver gives each node the keys and credentials that its grants entitle it to, and responds to
// its requests. Package delivery has the protocol.
package deliver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	"go.opentelemetry.io/otel/trace"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/loops"
	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume"
)

// Config holds the dependencies that the controller provides.
type Config struct {
	Live      client.Client
	Cached    client.Reader
	Namespace string // the namespace in which Remora is installed
	Identity  delivery.Identity
	Keys      *volumekey.Service // nil without a key service
	Refusals  prometheus.Counter // counts the requests that had no grant
	Spans     *telemetry.Recorder
}

const (
	workers = 256 // of which an eighth run at once, because the tasks belong to no tenant
	// retryAfter is how often the requests that have failed are examined again.
	retryAfter = 2 * time.Second
	// maxRequests is how many requests of a node one task examines. It bounds the load that a node can cause.
	maxRequests = 32
)

type deliverer struct {
	Config
	seed  maphash.Seed
	plans atomic.Pointer[plans]
}

// AddLoop adds the loop that maintains the nodes' deliveries.
func AddLoop(set *loops.Set, cfg Config) {
	d := &deliverer{Config: cfg, seed: maphash.MakeSeed()}
	loops.Add(set, "deliver", workers, d.reconcile, loops.NewTrigger(set, d.makePlans))
}

// job updates the delivery of one node.
type job struct {
	*deliverer
	*plan
	all       *plans
	node      string
	recipient recoverykey.Public
}

func (d *deliverer) reconcile(ctx context.Context, t task) (result reconcile.Result, _ error) {
	j := job{deliverer: d, all: d.plans.Load(), node: t.node}
	if j.plan = j.all.byNode[t.node]; j.plan == nil || j.fingerprint != t.fingerprint {
		return result, nil
	}
	var asked, stored corev1.ConfigMap
	err := errors.Join(d.Cached.Get(ctx, client.ObjectKey{Namespace: d.Namespace, Name: delivery.RequestsName(t.node)}, &asked),
		client.IgnoreNotFound(d.Cached.Get(ctx, client.ObjectKey{Namespace: d.Namespace, Name: delivery.Name(t.node)}, &stored)))
	if err != nil {
		return result, err
	}
	requests, before := delivery.Parse[delivery.Requests](&asked), delivery.Parse[delivery.Delivery](&stored)
	if j.recipient, err = recoverykey.ParsePublic(requests.Recipient); err != nil {
		return result, fmt.Errorf("the public key in ConfigMap %s %w", asked.Name, err)
	} else if before.Recipient != requests.Recipient {
		before.Entries = nil
	}
	next := delivery.Delivery{Recipient: requests.Recipient, Controller: d.Identity.Offers.Public().String(),
		Certificate: d.Identity.PublicKey, Entries: map[delivery.Item]delivery.Entry{}}
	// One Secret that cannot be read must not hold back the others.
	unanswered, err := j.respond(ctx, requests.Items, before.Entries, next.Entries)
	err = errors.Join(err, j.fill(ctx, before.Entries, next.Entries))
	if unanswered {
		result.RequeueAfter = retryAfter
	}
	if m := next.ConfigMap(d.Namespace, t.node); !maps.Equal(m.Data, stored.Data) || !maps.Equal(m.Labels, stored.Labels) {
		// The garbage collector deletes the delivery with the requests.
		m.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "ConfigMap", Name: asked.Name, UID: asked.UID}}
		m.ResourceVersion = stored.ResourceVersion
		err = errors.Join(err, j.store(ctx, m))
	}
	if err != nil {
		return reconcile.Result{}, err
	}
	return result, nil
}

func (j *job) store(ctx context.Context, m *corev1.ConfigMap) (err error) {
	ctx, span := j.Spans.Start(ctx, "controller.deliver", trace.WithAttributes(semconv.K8SNodeName(j.node)))
	defer func() { telemetry.End(span, err) }()
	if m.ResourceVersion == "" {
		err = j.Live.Create(ctx, m)
	} else {
		err = j.Live.Update(ctx, m)
	}
	if apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) { // the cache will cause another task
		return nil
	}
	return err
}

// fill adds the entries that need no request.
func (j *job) fill(ctx context.Context, before, next map[delivery.Item]delivery.Entry) (first error) {
	wanted := maps.Clone(j.items)
	for item, e := range before {
		if kind, namespace, id := item.Split(); e.Succeeded() && j.retains(kind, namespace, id) {
			wanted[item] = j.keyVersion(j.all, id)
		}
	}
	for item, version := range wanted {
		e, exists := before[item]
		if _, responded := next[item]; responded {
			continue
		} else if !exists || version == "" || e.Version != version {
			fresh, err := j.read(ctx, item)
			if err != nil {
				first = cmp.Or(first, fmt.Errorf("deliver %s: %w", item, err))
			} else if exists = true; e.Version == "" || fresh.Version != e.Version {
				e = fresh
			}
		}
		if exists {
			next[item] = e
		}
	}
	return first
}

// retains reports whether a node keeps a key that the plan does not list. It may still serve a volume whose
// object is lost, and it needs the key of a source until the restore ends.
func (j *job) retains(kind delivery.Kind, namespace, id string) bool {
	if kind == delivery.SourceKey {
		for restored, from := range j.restores {
			if restored.Namespace == namespace && mayRestore(from, id) {
				return j.keyVersion(j.all, id) != ""
			}
		}
	}
	report := j.all.Nodes[j.node].Report
	return kind == delivery.Key && !j.all.known[id] && (report == nil || slices.Contains(report.Volumes, id))
}

// read returns the current entry for an item.
func (j *job) read(ctx context.Context, item delivery.Item) (delivery.Entry, error) {
	kind, namespace, name := item.Split()
	secret, err := &corev1.Secret{}, error(nil)
	if kind == delivery.Credentials {
		err = client.IgnoreNotFound(j.Live.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, secret))
	} else {
		secret, err = j.keySecret(ctx, name)
	}
	switch {
	case err != nil:
		return delivery.Entry{}, err
	case secret.Name == "" || kind == delivery.Credentials && len(secret.Data) == 0:
		return delivery.Entry{Outcome: delivery.Missing}, nil
	case kind == delivery.Credentials:
		maps.DeleteFunc(secret.Data, func(name string, _ []byte) bool { return !delivery.IsCredential(name) })
	case secret.Labels[volume.LabelKeyNamespace] != namespace:
		return otherTenant(secret, namespace), nil
	case kind == delivery.Share:
		key, err := j.Keys.Read(ctx, secret)
		if err != nil {
			return delivery.Entry{}, err
		}
		secret.Data = delivery.Data{delivery.FieldShare: volumekey.Split(key, j.node)}
	}
	return j.entryOf(item, secret)
}

func otherTenant(secret *corev1.Secret, namespace string) delivery.Entry {
	return delivery.Entry{Outcome: delivery.Refused, Version: secret.ResourceVersion,
		Message: fmt.Sprintf("secret %s/%s does not belong to namespace %q", secret.Namespace, secret.Name, namespace)}
}

func (j *job) entryOf(item delivery.Item, secret *corev1.Secret) (e delivery.Entry, err error) {
	e.Version = secret.ResourceVersion
	e.Data, err = delivery.Encrypt(j.recipient, j.node, item, secret.Data)
	return e, err
}

// keySecret returns the Secret with a volume's key, or else its backup. The result has no name if neither exists.
func (j *job) keySecret(ctx context.Context, id string) (*corev1.Secret, error) {
	for _, namespace := range []string{j.Namespace, v1alpha1.KeysNamespace} {
		secret := &corev1.Secret{}
		if err := j.Live.Get(ctx, client.ObjectKey{Namespace: namespace, Name: volume.KeySecret(id)}, secret); !apierrors.IsNotFound(err) {
			return secret, err
		}
	}
	return &corev1.Secret{}, nil
}
