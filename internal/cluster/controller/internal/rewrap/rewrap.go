// Package rewrap keeps the stored keys of volumes wrapped with the newest version of the key
// service's key. The volume keys themselves never change, so running pods are not affected.
//
// Each key has two Secrets, in Remora's namespace and in the backup namespace, and node plugins
// read whichever exists. A Secret with an unwrapped key is immutable, so it is deleted and created
// again. That happens only while the other Secret has been found to hold the same key.
package rewrap

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/liveneeds"
	"github.com/remora-storage/remora/volume/needs"
)

// Config holds the dependencies that the controller provides.
type Config struct {
	Service    *volumekey.Service // nil makes Run return at once
	Live       client.Client
	Cached     client.Reader
	Namespaces [2]string           // Remora's own, and that of the backups
	State      func() *rules.State // returns nil until this controller is the leader
	Record     func(context.Context, rules.Object, rules.Event)
	Metrics    Metrics
	Logger     *slog.Logger
}

// Metrics holds the metrics of the key service. Only the leader exports them.
type Metrics struct{ up, keys *prometheus.GaugeVec }

// NewMetrics creates the metrics and registers them with r.
func NewMetrics(r prometheus.Registerer) Metrics {
	m := Metrics{
		up: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "remora_controller_key_service_up",
			Help: "1 if the key service passed its last check, otherwise 0."}, nil),
		keys: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "remora_controller_volume_keys",
			Help: "Stored volume keys by state: current (wrapped with the key service's newest key) or outdated."}, []string{"state"}),
	}
	r.MustRegister(m.up, m.keys)
	return m
}

const (
	checkEvery = 15 * time.Second
	keyTimeout = 30 * time.Second
)

type rewrapper struct {
	Config
	current map[string]volumekey.Version // by the name of the Secrets
	// confirmed is the version for which a round has succeeded without relying on a cache, if any.
	confirmed *volumekey.Version
	outcome   rules.Event // of the last round
}

// Run checks the key service and rewraps outdated keys periodically, until ctx is canceled.
func Run(ctx context.Context, cfg Config) {
	defer cfg.Metrics.up.Reset()
	defer cfg.Metrics.keys.Reset()
	r := rewrapper{Config: cfg}
	for wait := time.Second; cfg.Service != nil && backoff.Sleep(ctx, wait); {
		s := cfg.State()
		if s == nil {
			continue
		}
		wait = checkEvery
		var outcome rules.Event
		if err := panics.Catch(func() error { outcome = r.round(ctx, s); return nil }); err != nil {
			cfg.Logger.Error("cannot check the key service, retrying", "err", err)
			continue
		} else if ctx.Err() != nil {
			return
		}
		if outcome != r.outcome && s.Self != nil {
			r.outcome = outcome
			cfg.Record(ctx, s.Self, outcome)
		}
		if err := r.publish(ctx, outcome); err != nil {
			cfg.Logger.Warn("cannot publish the result of the key service check, retrying", "err", err)
		}
	}
}

// publish stores the outcome of a round for `kubectl remora doctor`. Its event may expire before an
// outage ends.
func (r *rewrapper) publish(ctx context.Context, outcome rules.Event) error {
	problem := ""
	if outcome.Warning {
		problem = outcome.Message
	}
	m := &corev1.ConfigMap{Namespace: r.Namespaces[1], Name: health.KeyServiceCheck}
	_, err := controllerutil.CreateOrUpdate(ctx, r.Live, m, func() error {
		m.Data = map[string]string{health.KeyServiceProblem: problem}
		return nil
	})
	return err
}

func failure(reason string, err error) rules.Event {
	return rules.Event{Warning: true, Reason: reason, Message: fmt.Sprintf("%.900s", err)}
}

// round rewraps all outdated keys, and returns an event that describes the result.
func (r *rewrapper) round(ctx context.Context, s *rules.State) rules.Event {
	latest, err := r.Service.Latest(ctx)
	if err != nil {
		r.Metrics.up.WithLabelValues().Set(0)
		return failure("KeyServiceUnusable", err)
	}
	r.Metrics.up.WithLabelValues().Set(1)
	failed, outdated, current := unreadyPlugin(s), 0, map[string]volumekey.Version{}
	blocked := failed != nil && latest != ""
	// An administrator retires the older versions after the first success, and a cache may lack a
	// new key.
	reader, needed, unconfirmed := r.Cached, s.Needs().Keys, error(nil)
	if r.confirmed == nil || *r.confirmed != latest {
		objects, err := liveneeds.Read(ctx, r.Live, "")
		reader, needed, unconfirmed = r.Live, append(needed, needs.Derive(objects).Keys...), err
	}
	names, err := r.backUpNeeded(ctx, needed, reader)
	if err != nil {
		return failure("RewrapFailed", err)
	}
	for _, name := range names {
		if version, checked := r.current[name]; !checked || version != latest {
			if err = failed; !blocked {
				err = r.rewrap(ctx, name, latest)
			}
			if err != nil {
				failed, outdated = err, outdated+1
				continue
			}
		}
		current[name] = latest
	}
	r.current = current
	r.Metrics.keys.WithLabelValues("current").Set(float64(len(current)))
	r.Metrics.keys.WithLabelValues("outdated").Set(float64(outdated))
	if outdated == 0 && unconfirmed == nil {
		r.confirmed = &latest
	}
	switch {
	case unconfirmed != nil:
		return failure("RewrapFailed", fmt.Errorf("cannot confirm that all keys were found, retrying: %w", unconfirmed))
	case outdated > 0:
		return failure("RewrapFailed", fmt.Errorf("%d volume keys are outdated, retrying: %w", outdated, failed))
	case latest == "":
		return rules.Event{Reason: "KeysRewrapped", Message: "no volume key depends on the key service"}
	}
	return rules.Event{Reason: "KeysRewrapped", Message: fmt.Sprintf("all volume keys are wrapped with %s", latest)}
}

// backUpNeeded backs up the keys that are needed and have no backup yet, such as that of a restore
// in progress. It returns the names of all backups.
func (r *rewrapper) backUpNeeded(ctx context.Context, needed []needs.Key, from client.Reader) ([]string, error) {
	var backups corev1.SecretList
	if err := from.List(ctx, &backups, client.InNamespace(r.Namespaces[1])); err != nil {
		return nil, err
	}
	exists := map[string]bool{}
	for i := range backups.Items {
		if name := backups.Items[i].Name; strings.HasPrefix(name, volume.KeySecret("")) {
			exists[name] = true
		}
	}
	for _, need := range needed {
		name := volume.KeySecret(need.ID)
		// This includes purged volumes, whose backup a failed replacement may have deleted. If their key
		// is being deleted, an unused backup remains, which is better than losing a key.
		if exists[name] {
			continue
		}
		var key corev1.Secret
		err := r.Live.Get(ctx, client.ObjectKey{Namespace: r.Namespaces[0], Name: name}, &key)
		if apierrors.IsNotFound(err) {
			continue
		}
		if err == nil {
			key.ObjectMeta = metav1.ObjectMeta{Namespace: r.Namespaces[1], Name: name, Labels: key.Labels, Annotations: key.Annotations}
			err = client.IgnoreAlreadyExists(r.Live.Create(ctx, &key))
		}
		if err != nil {
			return nil, fmt.Errorf("back up Secret %s, which %v needs: %w", name, need.By, err)
		}
		exists[name] = true
	}
	return slices.Sorted(maps.Keys(exists)), nil
}

func unreadyPlugin(s *rules.State) error {
	for _, n := range s.Nodes {
		if n.Report != nil && !n.Report.KeyService {
			return errors.New("some node plugins have no --key-service-address yet, and could not read wrapped keys")
		}
	}
	return nil
}

// rewrap brings both Secrets of a key to the latest version.
func (r *rewrapper) rewrap(ctx context.Context, name string, latest volumekey.Version) error {
	// Losing the leadership must not come between the deletion of a Secret and its creation.
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), keyTimeout)
	defer cancel()
	var secrets [2]corev1.Secret
	outdated := false
	for i, namespace := range r.Namespaces {
		if err := r.Live.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, &secrets[i]); client.IgnoreNotFound(err) != nil {
			return err
		}
		outdated = outdated || secrets[i].Name != "" && volumekey.VersionOf(&secrets[i]) != latest
	}
	if !outdated {
		return nil
	} else if secrets[1].Name == "" {
		return fmt.Errorf("the backup of Secret %s has disappeared", name)
	}
	next, err := r.rewrapped(ctx, &secrets)
	for i := 0; err == nil && i < len(secrets); i++ {
		// A missing Secret may belong to a key that is being deleted. It is needed only to replace
		// the other.
		if secrets[i].Name == "" && !immutable(&secrets[1]) {
			continue
		}
		next := next.DeepCopy()
		next.Namespace = r.Namespaces[i]
		err = r.replace(ctx, &secrets[i], next)
	}
	if err != nil {
		return fmt.Errorf("rewrap Secret %s: %w", name, err)
	}
	r.Logger.Info("rewrapped a volume key", "secret", name, "version", latest)
	return nil
}

// rewrapped returns a new Secret with the key that the existing ones agree on.
func (r *rewrapper) rewrapped(ctx context.Context, secrets *[2]corev1.Secret) (*corev1.Secret, error) {
	backup := &secrets[1]
	key, err := r.Service.Read(ctx, backup)
	if err != nil {
		return nil, err
	}
	if secrets[0].Name != "" {
		other, err := r.Service.Read(ctx, &secrets[0])
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(key, other) || secrets[0].Labels[volume.LabelKeyNamespace] != backup.Labels[volume.LabelKeyNamespace] {
			return nil, fmt.Errorf("the Secrets in %s and %s differ, so neither was changed", r.Namespaces[0], r.Namespaces[1])
		}
	}
	next := &corev1.Secret{Type: backup.Type,
		Name: backup.Name, Labels: backup.Labels, Annotations: backup.Annotations}
	// kubectl apply, as used to restore a key, stores a copy of the data there.
	delete(next.Annotations, corev1.LastAppliedConfigAnnotation)
	return next, r.Service.Write(ctx, next, key)
}

func immutable(s *corev1.Secret) bool { return s.Immutable != nil && *s.Immutable }

// replace stores next in place of old, which is empty if it does not exist.
func (r *rewrapper) replace(ctx context.Context, old, next *corev1.Secret) error {
	if old.Name != "" && !immutable(old) {
		next.ResourceVersion = old.ResourceVersion
		return r.Live.Update(ctx, next)
	}
	if old.Name != "" {
		// A dry run finds missing permissions and quotas while the old Secret is still there.
		if err := r.Live.Create(ctx, next.DeepCopy(), client.DryRunAll); client.IgnoreAlreadyExists(err) != nil {
			return err
		}
		if err := r.Live.Delete(ctx, old, client.Preconditions{UID: &old.UID, ResourceVersion: &old.ResourceVersion}); err != nil {
			return err
		}
	}
	return r.Live.Create(ctx, next)
}
