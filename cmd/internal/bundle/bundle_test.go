package bundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

// objects is a cluster that returns one object per page.
type objects struct {
	client.Reader
	all []object
	// only is the one namespace in which the user may list pods. Empty means all.
	only string
}

func (c objects) List(_ context.Context, into client.ObjectList, options ...client.ListOption) error {
	list, asked := into.(*unstructured.UnstructuredList), new(client.ListOptions).ApplyOptions(options)
	if list.GetKind() == "LimitRangeList" || list.GetKind() == "PodList" && c.only != "" && asked.Namespace != c.only {
		return errors.New("forbidden")
	}
	for _, o := range c.all {
		if uid := string(o.GetUID()); o.GetKind()+"List" == list.GetKind() && uid > asked.Continue &&
			(asked.Namespace == "" || asked.Namespace == o.GetNamespace()) {
			list.Items = []object{*o.DeepCopy()}
			list.SetContinue(uid)
			break
		}
	}
	return nil
}

// collect returns the files of a bundle of testdata/cluster.yaml.
func collect(t *testing.T, namespace, only string) map[string]string {
	text, err := os.ReadFile("testdata/cluster.yaml")
	require.NoError(t, err)
	cluster := objects{only: only}
	require.NoError(t, yaml.Unmarshal(text, &cluster.all))
	var archive bytes.Buffer
	missing, err := Write(t.Context(), &archive, Config{Objects: cluster, Namespace: namespace, System: "remora-system",
		Reports: map[string]func(context.Context) (any, error){"doctor": func(context.Context) (any, error) {
			return []map[string]any{{"text": `Remora rejects them: "SECRET"`, "id": uint64(1<<63 + 1)}}, nil
		}},
		Log: func(_ context.Context, _, _ string, o *corev1.PodLogOptions) ([]byte, error) {
			if o.Container == "app" || o.Container == "proxy" {
				return []byte("SECRET\n"), nil
			}
			return []byte("volume mounted\x1b[2J\nremora: open \"SECRET\""), nil
		},
		Sidecar: func(_ context.Context, _, _, path string) ([]byte, error) {
			return []byte(`{"mount": "/SECRET", "request": "` + path + `"}`), nil
		}})
	require.NoError(t, err)
	if only == "" {
		require.Equal(t, []string{"objects/limitrange: forbidden"}, missing)
	}

	files := map[string]string{}
	plain, err := gzip.NewReader(&archive)
	require.NoError(t, err)
	for entries := tar.NewReader(plain); ; {
		header, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		require.NoError(t, err)
		content, err := io.ReadAll(entries)
		require.NoError(t, err)
		files[strings.TrimPrefix(header.Name, root+"/")] = string(content)
	}
}

func TestBundleHasNoSecrets(t *testing.T) {
	files := collect(t, "", "")
	for name, content := range files {
		require.NotContains(t, content, "SECRET", name)
		require.NotContains(t, content, "\x1b", name)
	}
	for name, parts := range map[string][]string{
		"objects/pod.yaml":                         {"claimName: data-db-0", "--mode=node", "data.remora.dev/size: 2Gi", "OOMKilled"},
		"objects/event.yaml":                       {"Unhealthy", "0/3 nodes", `volume "data" lost`, "probe of the webhook"},
		"objects/persistentvolume.yaml":            {"driver: smb.example", "volumeHandle: shop/pvc-1/1"},
		"objects/snapshot.yaml":                    {"hook before", "timeout: 2m"},
		"objects/volumeclass.yaml":                 {"s3.example/backups"},
		"reports/doctor.yaml":                      {"Remora rejects them", "9223372036854775809"},
		"pods/shop/db-0/remora.log":                {"volume mounted"},
		"pods/shop/db-0/remora.previous.log":       {"volume mounted"},
		"pods/shop/db-0/traces.yaml":               {"/traces"},
		"pods/remora-system/webhook-1/webhook.log": {"volume mounted"},
		"missing.txt":                              {"limitrange"},
	} {
		for _, part := range parts {
			require.Contains(t, files[name], part, name)
		}
	}
}

func TestBundleOfOneNamespace(t *testing.T) {
	files := collect(t, "other", "")
	require.NotContains(t, files, "pods/shop/db-0/remora.log")
	for name, content := range files {
		require.NotContains(t, content, "shop", name)
	}
	require.Contains(t, files, "pods/remora-system/webhook-1/webhook.log")
	require.Contains(t, files["objects/event.yaml"], "probe of the webhook")
}

func TestBundleOfAUserWithOneNamespace(t *testing.T) {
	files := collect(t, "shop", "shop")
	require.Contains(t, files, "pods/shop/db-0/remora.log")
	require.Contains(t, files["objects/persistentvolume.yaml"], "shop/pvc-1/1")
	require.Contains(t, files["objects/namespace.yaml"], "shop")
	require.Contains(t, files["missing.txt"], "objects/pod: forbidden")
}
