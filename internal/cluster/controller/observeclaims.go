package controller

import (
	"cmp"
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/budget"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// observeClaims adds the objects that relate to PersistentVolumeClaims to a State.
func (c *controller) observeClaims(ctx context.Context, from client.Reader, s *rules.State, own map[string]decodedClass,
) (*claims.State, error) {
	var (
		all        corev1.PersistentVolumeClaimList
		pvs        corev1.PersistentVolumeList
		classes    storagev1.StorageClassList
		capacities storagev1.CSIStorageCapacityList
		namespaces corev1.NamespaceList
	)
	if err := cmp.Or(from.List(ctx, &all), from.List(ctx, &pvs), from.List(ctx, &classes), from.List(ctx, &capacities),
		from.List(ctx, &namespaces)); err != nil {
		return nil, err
	}
	cs := &claims.State{State: s, Claims: reader.Sorted(all.Items), Capacities: reader.Sorted(capacities.Items),
		Namespaces: map[string]*corev1.Namespace{}, VolumeClasses: spec.BuiltIn(),
		PVs: slices.DeleteFunc(reader.Sorted(pvs.Items), func(pv *corev1.PersistentVolume) bool { return !pvc.Ours(pv) }),
		StorageClasses: slices.DeleteFunc(reader.Sorted(classes.Items),
			func(sc *storagev1.StorageClass) bool { return sc.Provisioner != pvc.Driver })}
	for _, ns := range reader.Sorted(namespaces.Items) {
		if cs.Namespaces[ns.Name] = ns; ns.Name == metav1.NamespaceSystem {
			s.Site = string(ns.UID)
		}
	}
	s.Tenants = cs.Namespaces
	if err := c.observeLimits(ctx, from, cs); err != nil {
		return nil, err
	}
	for name, class := range own {
		if delete(cs.VolumeClasses, name); class.valid {
			cs.VolumeClasses[name] = class.settings
		}
	}
	_, hasDefault := own[spec.DefaultClass]
	cs.DefaultClass = webhook.UnnamedClass(webhook.Node, &corev1.PodSpec{}, hasDefault)
	cs.Link()
	return cs, nil
}

// observeLimits adds the budgets' reservations and the VolumeAttributesClasses to a State.
func (c *controller) observeLimits(ctx context.Context, from client.Reader, s *claims.State) error {
	var reservations corev1.ConfigMapList
	var attributes storagev1.VolumeAttributesClassList
	err := from.List(ctx, &reservations, client.InNamespace(c.cfg.Namespace), client.HasLabels{budget.Label})
	if err == nil && slices.ContainsFunc(s.Claims, func(c *corev1.PersistentVolumeClaim) bool { return c.Spec.VolumeAttributesClassName != nil }) &&
		time.Since(c.attributesMissingAt) > lookupEvery {
		if err = from.List(ctx, &attributes); apimeta.IsNoMatchError(err) { // before Kubernetes 1.34
			c.attributesMissingAt, err = time.Now(), nil
		}
	}
	s.Limits, s.OwnNamespace = c.cfg.Budgets, c.cfg.Namespace
	s.Reservations, s.AttributesClasses = map[string]*corev1.ConfigMap{}, map[string]*storagev1.VolumeAttributesClass{}
	for _, m := range reader.Sorted(reservations.Items) {
		s.Reservations[budget.NamespaceOf(m)] = m
	}
	for _, class := range reader.Sorted(attributes.Items) {
		s.AttributesClasses[class.Name] = class
	}
	return err
}
