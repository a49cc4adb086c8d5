package webhook_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

const withSchedule = `
apiVersion: remora.dev/v1alpha1
kind: SnapshotSchedule
metadata: {name: nightly}
spec:
  schedule: 0 3 * * *
  timeZone: Europe/Berlin
  selector: {matchLabels: {app: db}, matchExpressions: [{key: tier, operator: In, values: [a]}]}
  keep: {daily: 7}
  hooks:
    before: [{command: [psql, -c, CHECKPOINT], container: db, timeout: 2m}]
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: backed}
spec:
  defaultSize: 1Gi
  bucket: {url: "s3://volumes", secret: credentials, recoveryKey: PUBLIC}
---
apiVersion: v1
kind: Pod
metadata:
  name: db
  annotations: {remora.dev/volumes: data, data.remora.dev/class: backed, data.remora.dev/from: "data-db-0@1"}
spec: {containers: [{name: db, image: db, volumeMounts: [{name: data, mountPath: /data}]}]}
`

func TestSchedulesBucketsAndFrom(t *testing.T) {
	public, file, err := recoverykey.Generate()
	require.NoError(t, err)
	private := strings.Fields(string(file))[3]
	inject := func(old, new string) (webhook.Result, error) {
		text := strings.Replace(strings.Replace(withSchedule, old, new, 1), "PUBLIC", public.String(), 1)
		return webhook.Inject([]webhook.File{{Name: "f", Data: []byte(text)}}, webhook.Options{Mode: webhook.Node})
	}
	_, err = inject("s3://", "gs://")
	require.NoError(t, err)
	_, err = inject("secret: credentials", "identity: aws")
	require.NoError(t, err)
	_, err = inject(`s3://volumes", secret: credentials`, `azure://account/volumes", identity: azure`)
	require.NoError(t, err)
	const external = `url: "s3://volumes", secret: credentials, recoveryKey: PUBLIC`
	local, err := inject(external, "local: true")
	require.NoError(t, err)
	require.Equal(t, "backed", spec.BucketUsesOf(&corev1.Pod{Spec: local.Workloads[0].Template.Spec})["data"].Class)
	result, err := inject("", "")
	require.NoError(t, err)
	read, err := json.Marshal(result.Schedules[0].Spec)
	require.NoError(t, err)
	require.JSONEq(t, `{"schedule": "0 3 * * *", "timeZone": "Europe/Berlin", "keep": {"daily": 7},
		"selector": {"matchLabels": {"app": "db"}, "matchExpressions": [{"key": "tier", "operator": "In", "values": ["a"]}]},
		"hooks": {"before": [{"command": ["psql", "-c", "CHECKPOINT"], "container": "db", "timeout": "2m"}]}}`, string(read))
	require.Equal(t, spec.BucketUse{Class: "backed", RecoveryKey: public.String(), From: "data-db-0@1"},
		spec.BucketUsesOf(&corev1.Pod{Spec: result.Workloads[0].Template.Spec})["data"])
	sidecar := result.Workloads[0].Template.Spec.InitContainers[0]
	require.Nil(t, sidecar.Lifecycle, "the postStart hook would abort a restore after 5 minutes")
	require.Greater(t, sidecar.StartupProbe.FailureThreshold, int32(10_000))

	for _, c := range [][3]string{
		{"0 3 * * *", "0 3 30 2 *", "matches no existing date"},
		{"{daily: 7}", "0", `spec.keep: "0": is not a mapping of retention rules`},
		{"{daily: 7}", "{}", "would keep no snapshot"},
		{"daily: 7", "daily: 0", `spec.keep.daily: "0": is out of range`},
		{"daily: 7", "dayly: 7", "use spec.keep.daily"},
		{"daily: 7", "yearly: 3", "use monthly"},
		{"Berlin", "Bonn", "is not a time zone"},
		{"matchLabels: {app: db}", "app: db", "spec.selector.app"},
		{"In,", "Is,", "is not a selector"},
		{"  selector:", "  #", "is missing, and so is spec.volumes"},
		{"[psql, -c, CHECKPOINT]", "psql -c CHECKPOINT", `use [sh, -c, "psql -c CHECKPOINT"]`},
		{"before: [", "before: [psql, ", "is not a list of mappings"},
		{"2m", "120", "is not a valid timeout"},
		{"s3://volumes", "volumes", "has no scheme"},
		{"s3://volumes", "https://host", "is not a valid bucket URL"},
		{"s3://", "s3://user:" + private + "@", "contains credentials"},
		{"secret: credentials", "identity: irsa", "is not a known identity"},
		{"s3://volumes", "azure://account", "is not a valid bucket URL"},
		{"secret: credentials", "identity: azure", "does not match the URL"},
		{"secret: credentials", "local: true", "is combined with url"},
		{external + "}", "local: true}\n  evictAbove: 1Gi", "is combined with evictAbove"},
		{external, "local: maybe", "spec.bucket.local"},
		{"secret: credentials", "identity: gcp", "does not match the URL"},
		{"s3://volumes", "s3://volumes?identity=aws", "use spec.bucket.identity"},
		{"secret: credentials,", "", "spec.bucket.secret: is missing"},
		{", recoveryKey: PUBLIC", "", "could not be decrypted if the cluster is lost"},
		{"PUBLIC", private, "is the private key"},
		{"PUBLIC", "PUBLIC0", "is mistyped"},
		{"data-db-0@1", "bank/data-db-0@1", "only in its own namespace"},
		{"@1", "@0", "is not a valid snapshot reference"},
		{"data-db-0@1", "@1", "has no volume name"},
		{"data-db-0@1", "", "is not a valid snapshot reference"},
		{"  bucket:", "  #", "has no bucket to restore from"},
	} {
		_, err := inject(c[0], c[1])
		require.ErrorContains(t, err, c[2])
		require.NotContains(t, err.Error(), private)
	}
}

// TestMemoryForShippedLogs checks that the sidecar of a Guaranteed pod gets extra memory for log
// shipping, so that a bucket outage does not get it OOM-killed.
func TestMemoryForShippedLogs(t *testing.T) {
	const manifest = `
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: default}
spec: {defaultSize: 1Gi, ship: 5s}
---
apiVersion: v1
kind: Pod
metadata: {name: db, annotations: {remora.dev/volumes: "data,wal"}}
spec:
  containers:
  - name: db
    image: db
    resources: {limits: {cpu: 1, memory: 1Gi}}
    volumeMounts: [{name: data, mountPath: /data}, {name: wal, mountPath: /wal}]
`
	result, err := webhook.Inject([]webhook.File{{Name: "f", Data: []byte(manifest)}}, webhook.Options{Mode: webhook.Dev})
	require.NoError(t, err)
	require.Equal(t, "512Mi", result.Workloads[0].Template.Spec.InitContainers[0].Resources.Limits.Memory().String())
}

func TestLatestOfSeveralVolumes(t *testing.T) {
	for wal, warnings := range map[string]int{"@latest": 1, "wal-db-0": 1, "": 0, "@monday": 0} {
		w := webhook.Workload{Spec: spec.Spec{Volumes: []spec.Volume{
			{Name: "data", Bucket: spec.BucketUse{From: "@latest"}}, {Name: "wal", Bucket: spec.BucketUse{From: wal}}}}}
		require.Len(t, w.Warnings(webhook.Dev), warnings, wal)
	}
}

func TestAScheduleOfClaims(t *testing.T) {
	for _, field := range []string{`"claim": "data"`, `"claims": ["data", "logs"]`} {
		manifest := []byte(`{"apiVersion": "remora.dev/v1alpha1", "kind": "SnapshotSchedule", "metadata": {"name": "nightly"},
"spec": {"schedule": "0 3 * * *", "keep": {"daily": 7}, ` + field + `}}`)
		require.Empty(t, webhook.CheckSchedule(manifest))
		files := []webhook.File{{Name: "f", Data: manifest}}
		result, err := webhook.Inject(files, webhook.Options{Mode: webhook.Node})
		require.NoError(t, err)
		require.Contains(t, result.Schedules[0].Spec.AllClaims(), "data")
		_, err = webhook.Inject(files, webhook.Options{Mode: webhook.Dev})
		require.ErrorContains(t, err, "list the claim in spec.volumes")
	}
}
