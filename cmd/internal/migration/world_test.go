package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/scheme"
	clienttesting "k8s.io/client-go/testing"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
)

const namespace, claimName, sourceName = "shop", "data-db-0", "old-pv"

var errKilled = errors.New("killed")

// world is a fake cluster with a model of Kubernetes' volume controllers, and an application that
// writes to the claim whenever a kubelet would mount it.
type world struct {
	*testing.T
	api  client.WithWatch
	uids int
	data map[string]string // by PV
	want string            // what the application has last written

	eager      bool  // the controllers act after every write, and not only while the migration waits
	recreates  bool  // a controller creates the claim with its old class if it is missing
	exitStatus int32 // of the pods that compare
	denied     string
	rejection  error // of dry runs
	admit      func(*corev1.Pod) error
	writes     int
	afterWrite func()
	out        strings.Builder
}

func newClaim() *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{Namespace: namespace, Name: claimName,
		Labels: map[string]string{"app": "db"}, Annotations: map[string]string{"meta.helm.sh/release-name": "db"},
		Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: new("old"), AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources: corev1.VolumeResourceRequirements{Requests: pvc.Storage(1 << 30)}}}
}

func newWorld(t *testing.T) *world {
	kinds := runtime.NewScheme()
	require.NoError(t, errors.Join(corev1.AddToScheme(kinds), storagev1.AddToScheme(kinds), appsv1.AddToScheme(kinds),
		v1alpha1.AddToScheme(kinds)))
	w := &world{T: t, data: map[string]string{}, api: fake.NewClientBuilder().WithScheme(kinds).
		WithObjectTracker(clienttesting.NewObjectTracker(kinds, scheme.Codecs.UniversalDecoder())).Build()}
	claim := newClaim()
	claim.Annotations["volume.kubernetes.io/selected-node"] = "n1"
	w.create(claim, &corev1.Namespace{Name: namespace, Labels: map[string]string{"remora.dev/injection": "enabled"}},
		&storagev1.StorageClass{Name: "remora", Provisioner: pvc.Driver},
		&storagev1.StorageClass{Name: "static", Provisioner: "kubernetes.io/no-provisioner"})
	w.provision(sourceName, claim)
	w.settle()
	return w
}

func (w *world) identify(o client.Object) {
	w.uids++
	o.SetUID(types.UID(fmt.Sprint("uid-", w.uids)))
	o.SetCreationTimestamp(metav1.Unix(int64(w.uids), 0))
}

func (w *world) create(all ...client.Object) {
	for _, o := range all {
		w.identify(o)
		require.NoError(w, w.api.Create(w.Context(), o))
	}
}

func (w *world) update(o client.Object) {
	status := o.DeepCopyObject().(client.Object)
	require.NoError(w, w.api.Update(w.Context(), o))
	status.SetResourceVersion(o.GetResourceVersion())
	require.NoError(w, client.IgnoreNotFound(w.api.Status().Update(w.Context(), status)))
}

func (w *world) claim(name string) *corev1.PersistentVolumeClaim {
	c, err := get[corev1.PersistentVolumeClaim](w.Context(), w.api, namespace, name)
	require.NoError(w, err)
	return c
}

func (w *world) pv(name string) *corev1.PersistentVolume {
	pv, err := get[corev1.PersistentVolume](w.Context(), w.api, "", name)
	require.NoError(w, err)
	return pv
}

func (w *world) list() (pvs corev1.PersistentVolumeList, claims corev1.PersistentVolumeClaimList, pods corev1.PodList) {
	require.NoError(w, errors.Join(w.api.List(w.Context(), &pvs), w.api.List(w.Context(), &claims), w.api.List(w.Context(), &pods)))
	return pvs, claims, pods
}

func (w *world) provision(name string, c *corev1.PersistentVolumeClaim) {
	w.create(&corev1.PersistentVolume{Name: name, Spec: corev1.PersistentVolumeSpec{
		StorageClassName: pvc.Class(c), Capacity: c.Spec.Resources.Requests, PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete,
		ClaimRef: &corev1.ObjectReference{Namespace: namespace, Name: c.Name, UID: c.UID}}})
}

// mount returns the PV that a kubelet would mount for a claim, or "".
func (w *world) mount(claim string) string {
	if c := w.claim(claim); c != nil && c.Status.Phase == corev1.ClaimBound {
		if pv := w.pv(c.Spec.VolumeName); pv != nil && pv.Spec.ClaimRef.UID == c.UID {
			return pv.Name
		}
	}
	return ""
}

// runApplication fails the test if the application finds anything but its last write.
func (w *world) runApplication() {
	if pv := w.mount(claimName); pv != "" {
		require.Equal(w, w.want, w.data[pv], "a pod has started on %s\n%s", pv, &w.out)
		w.want += "+"
		w.data[pv] = w.want
	}
}

func (w *world) settle() {
	for range 3 {
		w.tick()
	}
}

// tick lets each controller act once. Claims come first, so they see the phase that a PV had before its
// last change, like a cache that lags.
func (w *world) tick() {
	pvs, claims, pods := w.list()
	for _, c := range claims.Items {
		w.syncClaim(&c, pvs.Items)
	}
	for _, pv := range pvs.Items {
		w.syncVolume(w.pv(pv.Name))
	}
	for _, pod := range pods.Items {
		w.syncPod(&pod)
	}
	w.runApplication()
}

func (w *world) syncClaim(c *corev1.PersistentVolumeClaim, pvs []corev1.PersistentVolume) {
	i := slices.IndexFunc(pvs, func(pv corev1.PersistentVolume) bool {
		return names(&pv, namespace, c.Name) && (c.Spec.VolumeName == "" || c.Spec.VolumeName == pv.Name) &&
			(pv.Spec.ClaimRef.UID == c.UID || pv.Spec.ClaimRef.UID == "" && pv.Status.Phase == corev1.VolumeAvailable)
	})
	switch {
	case i >= 0 && (c.Status.Phase != corev1.ClaimBound || pvs[i].Spec.ClaimRef.UID == ""):
		pvs[i].Spec.ClaimRef.UID, c.Spec.VolumeName, c.Status.Phase = c.UID, pvs[i].Name, corev1.ClaimBound
		w.update(&pvs[i])
		w.update(c)
	case i < 0 && c.Spec.VolumeName == "":
		w.provision("pv-"+string(c.UID), c)
	case i < 0 && c.Status.Phase == corev1.ClaimBound:
		c.Status.Phase = corev1.ClaimLost
		w.update(c)
	}
}

func (w *world) syncVolume(pv *corev1.PersistentVolume) {
	phase := corev1.VolumeBound
	if ref := pv.Spec.ClaimRef; ref == nil || ref.UID == "" {
		phase = corev1.VolumeAvailable
	} else if c := w.claim(ref.Name); c == nil || c.UID != ref.UID {
		phase = corev1.VolumeReleased
	}
	if phase == corev1.VolumeReleased && pv.Spec.PersistentVolumeReclaimPolicy != retain {
		require.NotEqual(w, sourceName, pv.Name, "the source was deleted\n%s", &w.out)
		require.NoError(w, w.api.Delete(w.Context(), pv))
		delete(w.data, pv.Name)
	} else if pv.Status.Phase != phase {
		pv.Status.Phase = phase
		w.update(pv)
	}
}

// syncPod starts a pod of the migration, or ends it.
func (w *world) syncPod(pod *corev1.Pod) {
	if pod.Labels[key] == "" || pod.Status.Phase == corev1.PodSucceeded {
		return
	}
	require.True(w, pod.Spec.Volumes[0].PersistentVolumeClaim.ReadOnly)
	require.True(w, pod.Spec.SecurityContext == nil || pod.Spec.SecurityContext.FSGroup == nil)
	from, to := w.mount(pod.Spec.Volumes[0].PersistentVolumeClaim.ClaimName), w.mount(pod.Spec.Volumes[1].PersistentVolumeClaim.ClaimName)
	compares := slices.Contains(pod.Spec.Containers[0].Args, "--compare")
	state := corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Message: "1 B of 2 B\nremora: it went wrong\n"}}
	switch {
	case from == "" || to == "":
		return
	case pod.Status.Phase == "":
		pod.Status.Phase, state = corev1.PodRunning, corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
		if !compares {
			w.data[to] = "partial"
		}
	case compares:
		pod.Status.Phase, state.Terminated.ExitCode = corev1.PodSucceeded, w.exitStatus
		w.data[to] = strings.TrimPrefix(w.data[to], "unverified")
	default:
		pod.Status.Phase, w.data[to] = corev1.PodSucceeded, "unverified"+w.data[from]
	}
	pod.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: container, State: state}}
	w.update(pod)
}

type action func(*Migration, context.Context) error

func migrate(r Request) action {
	r.Image = "remora"
	return func(m *Migration, ctx context.Context) error { return m.Run(ctx, r) }
}

func rollback(source string) action {
	return func(m *Migration, ctx context.Context) error { return m.Rollback(ctx, source) }
}

func size(text string) resource.Quantity { return resource.MustParse(text) }

// run runs a command, and kills it after the given number of writes, unless that is 0. It must be called
// in a synctest bubble.
func (w *world) run(do action, killAfter int) error {
	writes, last := 0, time.Now()
	wrote := func(err error) error {
		if err != nil {
			return err
		}
		writes++
		w.writes++
		if w.runApplication(); w.afterWrite != nil {
			w.afterWrite()
		}
		if w.recreates && w.claim(claimName) == nil {
			w.create(newClaim())
			w.tick()
		} else if w.eager {
			w.tick()
		}
		if writes == killAfter {
			return errKilled
		}
		return nil
	}
	c := interceptor.NewClient(w.api, interceptor.Funcs{
		Create: func(ctx context.Context, c client.WithWatch, o client.Object, options ...client.CreateOption) error {
			if pod, ok := o.(*corev1.Pod); ok && w.admit != nil {
				if err := w.admit(pod); err != nil {
					return err
				}
			}
			if review, ok := o.(*authorizationv1.SelfSubjectAccessReview); ok {
				review.Status.Allowed = review.Spec.ResourceAttributes.Resource != w.denied
				return nil
			} else if len(new(client.CreateOptions).ApplyOptions(options).DryRun) > 0 {
				return w.rejection
			}
			w.identify(o)
			return wrote(c.Create(ctx, o, options...))
		},
		Update: func(ctx context.Context, c client.WithWatch, o client.Object, options ...client.UpdateOption) error {
			return wrote(c.Update(ctx, o, options...))
		},
		Delete: func(ctx context.Context, c client.WithWatch, o client.Object, options ...client.DeleteOption) error {
			return wrote(c.Delete(ctx, o, options...))
		},
		Get: func(ctx context.Context, c client.WithWatch, k client.ObjectKey, o client.Object, options ...client.GetOption) error {
			if time.Now().After(last) { // the migration has waited
				last = time.Now()
				w.tick()
			}
			return c.Get(ctx, k, o, options...)
		},
	})
	return do(&Migration{Client: c, Out: &w.out, Namespace: namespace, Claim: claimName, Timeout: 10 * time.Second,
		LastLine: func(context.Context, string, string) (string, error) { return "1 B of 2 B", nil }}, w.Context())
}

// runInterrupted kills a command after each write, and runs it again until it ends by itself.
func (w *world) runInterrupted(do action) error {
	for range 100 {
		if err := w.run(do, 1); !errors.Is(err, errKilled) {
			return err
		}
	}
	return errors.New("the command makes no progress")
}
