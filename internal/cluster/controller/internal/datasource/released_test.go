package datasource

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey/transittest"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

var recordAs = flag.String("record", "", "commit of this release; TestReleasedClusterState then first records its state")

// recording is what a release stored in the API server and in buckets for claims with a dataSource:
//
//   - a clone and a ReadOnlyMany claim of a VolumeSnapshot that has since been deleted
//   - a copy in another namespace, whose key is wrapped by a key service and by a recovery key
//   - a clone that was deleted, and can still be recovered
type recording struct {
	Files             string // a description of the files in every volume
	RecoveryKey       []byte // generated for this recording
	Volumes           []*v1alpha1.VolumeObject
	PersistentVolumes []*corev1.PersistentVolume // corresponds to Volumes
	ColdBuckets       []volume.BucketRef         // corresponds to Volumes
	Tombstone         *corev1.ConfigMap
	Secrets           []corev1.Secret
	Objects           map[string]map[string][]byte // by namespace and key
}

// TestReleasedClusterState lets the current controller take over the state of each release.
func TestReleasedClusterState(t *testing.T) {
	if *recordAs != "" {
		recordState(t).write(t, filepath.Join("testdata", *recordAs+".json.gz"))
	}
	files, err := filepath.Glob("testdata/*.json.gz")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) { takeOver(t, readRecording(t, file)) })
	}
}

func takeOver(t *testing.T, r *recording) {
	w, ctx := r.restore(t), t.Context()
	for i, o := range r.Volumes {
		handle, err := pvc.Resolve(r.PersistentVolumes[i])
		require.NoError(t, err)
		require.Equal(t, pvc.HandleOf(o), handle)
		require.Equal(t, r.ColdBuckets[i], volume.ColdBucket(o.Status.Cold))
		require.Equal(t, o.Status.Source, w.settle(o).Status.Source)
		require.NoError(t, w.Inventory(o.Namespace, "").Retire(ctx))
		w.requireFiles(o)
	}
	private, err := recoverykey.ParsePrivate(r.RecoveryKey)
	require.NoError(t, err)
	recovered, err := inventory.Recover(ctx, w.Inventory("staging", "").Bucket, private)
	require.NoError(t, err)
	require.Len(t, recovered, 1)
	for id, k := range recovered {
		secret := get(w, v1alpha1.KeysNamespace, volume.KeySecret(string(id)), &corev1.Secret{})
		require.NotEmpty(t, volumekey.VersionOf(secret))
		key, err := w.Keys.Read(ctx, secret)
		require.NoError(t, err)
		require.Equal(t, k.Key, key)
	}

	// The release's pins and temporary snapshots are found again when their volumes are purged.
	deleted, err := volume.ParseTombstone(r.Tombstone)
	require.NoError(t, err)
	for _, o := range r.Volumes {
		require.NoError(t, w.Live.Delete(ctx, o))
		w.purgeRecorded(o)
	}
	w.requireFiles(deleted.Volume)
	require.NoError(t, w.Live.Delete(ctx, r.Tombstone))
	w.purgeRecorded(deleted.Volume)
	require.Zero(t, w.packs("prod")+w.packs("staging"), w.events)
}

func (w *world) purgeRecorded(o *v1alpha1.VolumeObject) {
	m := volume.Tombstone{Volume: o, Purge: true}.ConfigMap("")
	w.create(m)
	others := w.state.Tombstones
	w.state.Tombstones = []*corev1.ConfigMap{m}
	w.settle(o)
	w.state.Tombstones = others
}

func (w *world) useKeyService() {
	server := transittest.Start(w.t)
	var err error
	w.Keys, err = volumekey.New(volumekey.Config{Address: server.URL, Key: "transit/remora", TokenFile: server.TokenFile})
	require.NoError(w.t, err)
}

// storedKeys returns the keys of all objects in a namespace's bucket.
func (w *world) storedKeys(namespace string) (keys []string) {
	for _, prefix := range []string{pack.Volumes, "key", "inventory"} {
		require.NoError(w.t, w.Inventory(namespace, "").Bucket.List(w.t.Context(), prefix,
			func(o bucket.Object) { keys = append(keys, o.Key) }))
	}
	return keys
}

// recordState creates the state with the code of this checkout.
func recordState(t *testing.T) *recording {
	w, ctx := newWorld(t), t.Context()
	w.useKeyService()
	public, private, err := recoverykey.Generate()
	require.NoError(t, err)
	class := w.state.Classes["backed"]
	class.Bucket.RecoveryKey = public.String()
	w.state.Classes["backed"] = class
	prod := get(w, "", "prod", &corev1.Namespace{})
	prod.Annotations = map[string]string{v1alpha1.AnnotationCloneTo: "staging"}
	w.save(prod)

	r := &recording{Files: w.files, RecoveryKey: private, Objects: map[string]map[string][]byte{}}
	for i, key := range []client.ObjectKey{{Namespace: "prod", Name: "clone"}, {Namespace: "prod", Name: "reader"},
		{Namespace: "staging", Name: "copy"}, {Namespace: "prod", Name: "deleted"}} {
		o := volume.NewObject(key.Namespace, key.Name, "backed", 2<<30, 3)
		o.UID = types.UID(fmt.Sprint("00000000-0000-0000-0000-00000000001", i))
		o.Spec.Claim, o.Spec.ReadOnly, o.Status.ID = key.Name, key.Name == "reader", string(o.UID)
		o.Status.Source = v1alpha1.SourceStatus{Kind: v1alpha1.SourceVolumeSnapshot, Namespace: "prod", Name: "monday"}
		w.create(o)
		o = w.settle(o)
		require.False(t, o.AwaitsSource(), w.events)
		if key.Name == "deleted" {
			r.Tombstone = volume.Tombstone{Volume: o, Until: time.Now().AddDate(100, 0, 0)}.ConfigMap("")
			continue
		}
		claim := &corev1.PersistentVolumeClaim{Namespace: key.Namespace, Name: key.Name}
		r.Volumes, r.ColdBuckets = append(r.Volumes, o), append(r.ColdBuckets, volume.ColdBucket(o.Status.Cold))
		r.PersistentVolumes = append(r.PersistentVolumes, pvc.NewPersistentVolume(key.Name, o, claim, corev1.PersistentVolumeReclaimDelete))
	}
	w.deleteContent(snapv1.VolumeSnapshotContentDelete)

	var secrets corev1.SecretList
	require.NoError(t, w.Live.List(ctx, &secrets))
	r.Secrets = secrets.Items
	for _, namespace := range []string{"prod", "staging"} {
		r.Objects[namespace] = map[string][]byte{}
		for _, key := range w.storedKeys(namespace) {
			r.Objects[namespace][key], _, err = w.Inventory(namespace, "").Bucket.GetAll(ctx, key, pack.MaxDocument)
			require.NoError(t, err)
		}
	}
	return r
}

// restore returns a world that has only the recorded state.
func (r *recording) restore(t *testing.T) *world {
	w, ctx := newWorld(t), t.Context()
	w.deleteContent(snapv1.VolumeSnapshotContentRetain)
	require.NoError(t, w.Live.DeleteAllOf(ctx, &corev1.Secret{}, client.InNamespace(v1alpha1.KeysNamespace)))
	for namespace, objects := range r.Objects {
		b := w.Inventory(namespace, "").Bucket
		for _, key := range w.storedKeys(namespace) {
			require.NoError(t, b.Delete(ctx, key))
		}
		for key, content := range objects {
			_, err := b.PutNew(ctx, key, bucket.Bytes(content))
			require.NoError(t, err)
		}
	}
	objects := []client.Object{r.Tombstone}
	for _, o := range r.Volumes {
		objects = append(objects, o)
	}
	for i := range r.Secrets {
		objects = append(objects, &r.Secrets[i])
	}
	for _, o := range objects {
		o.SetResourceVersion("")
		w.create(o)
	}
	w.useKeyService()
	w.files, w.state.Tombstones = r.Files, []*corev1.ConfigMap{r.Tombstone}
	return w
}

func (r *recording) write(t *testing.T, file string) {
	var b bytes.Buffer
	compressed := gzip.NewWriter(&b)
	require.NoError(t, json.NewEncoder(compressed).Encode(r))
	require.NoError(t, compressed.Close())
	require.NoError(t, os.WriteFile(file, b.Bytes(), 0o644))
}

// readRecording fails if the current types lack a field that the release has stored.
func readRecording(t *testing.T, file string) *recording {
	b, err := os.ReadFile(file)
	require.NoError(t, err)
	text, err := gzip.NewReader(bytes.NewReader(b))
	require.NoError(t, err)
	decoder, r := json.NewDecoder(text), &recording{}
	decoder.DisallowUnknownFields()
	require.NoError(t, decoder.Decode(r))
	return r
}
