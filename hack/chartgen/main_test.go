package main

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"text/template"

	"github.com/Masterminds/sprig/v3"

	"github.com/stretchr/testify/require"
	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/kube-openapi/pkg/validation/spec"
	"k8s.io/kube-openapi/pkg/validation/strfmt"
	"k8s.io/kube-openapi/pkg/validation/validate"
	"sigs.k8s.io/yaml"
)

// valuesWith returns the chart's default values, overridden by the given values.
func valuesWith(t *testing.T, given map[string]any) map[string]any {
	defaults, err := os.ReadFile("../../manifests/chart/values.yaml")
	require.NoError(t, err)
	var values map[string]any
	require.NoError(t, yaml.Unmarshal(defaults, &values))
	maps.Copy(values, given)
	return values
}

// execute renders one template as Helm would. volumes are the Volume objects in the cluster.
func execute(text string, values map[string]any, volumes ...node) (string, error) {
	return executeIn(map[string]node{"CustomResourceDefinition": {"spec": nil}, "Volume": {"items": volumes}}, text, values)
}

// executeIn is execute for a cluster in which lookup returns the given result for each kind or ID.
func executeIn(cluster map[string]node, text string, values map[string]any) (string, error) {
	var refused error
	parsed, err := template.New("chart").Option("missingkey=error").Funcs(sprig.TxtFuncMap()).Funcs(template.FuncMap{
		"fail": func(why string) (string, error) { refused = errors.New(why); return "", refused },
		"lookup": func(_, kind, namespace, name string) node {
			if object, ok := cluster[kind+" "+namespace+"/"+name]; ok {
				return object
			}
			return cluster[kind]
		},
	}).Parse(text)
	if err != nil {
		return "", err
	}
	var out bytes.Buffer
	err = parsed.Execute(&out, map[string]any{"Values": values, "Release": node{"Name": "remora", "Namespace": "remora-system"},
		"Capabilities": node{"APIVersions": allAPIs{}, "KubeVersion": node{"Version": "v1.36.3"}}})
	return out.String(), cmp.Or(refused, err)
}

// allAPIs is Helm's .Capabilities.APIVersions for a cluster that has every CRD.
type allAPIs struct{}

func (allAPIs) Has(string) bool { return true }

// render renders a template with the given values and returns the objects by ID.
func render(t *testing.T, text string, given map[string]any) map[string]map[string]any {
	t.Helper()
	out, err := execute(text, valuesWith(t, given))
	require.NoError(t, err)
	all := map[string]map[string]any{}
	for text := range strings.SplitSeq(out, "\n---\n") {
		var value map[string]any
		var head metav1.PartialObjectMetadata
		require.NoError(t, errors.Join(yaml.Unmarshal([]byte(text), &value), yaml.Unmarshal([]byte(text), &head)), text)
		if len(value) > 0 {
			all[head.Kind+" "+head.Namespace+"/"+head.Name] = value
		}
	}
	return all
}

// readTemplate returns the content of a file in the chart's templates directory.
func readTemplate(t *testing.T, name string) string {
	text, err := os.ReadFile("../../manifests/chart/templates/" + name)
	require.NoError(t, err)
	return string(text)
}

// TestChartRenders checks that the committed chart renders to valid YAML for different certificate
// sources and modes.
func TestChartRenders(t *testing.T) {
	text := allTemplates(t)
	selfSigned, certManagerYAML := render(t, text, nil), render(t, text, map[string]any{"certificate": "cert-manager"})
	require.Contains(t, selfSigned, "DaemonSet remora-system/remora-node")
	require.Contains(t, selfSigned, "ClusterRole /remora-webhook-self-signed")
	require.NotContains(t, certManagerYAML, "ClusterRole /remora-webhook-self-signed")
	require.Contains(t, certManagerYAML, "Certificate remora-system/remora-webhook")

	privileged := render(t, text, map[string]any{"certificate": "cert-manager", "mode": "privileged", "dataDir": "/srv/fast"})
	require.NotContains(t, privileged, "DaemonSet remora-system/remora-node")
	require.NotContains(t, privileged, "CSIDriver /remora.dev")
	require.Contains(t, privileged, "ClusterRole /remora-pod")
	require.NotContains(t, certManagerYAML, "ClusterRole /remora-pod")
	require.Contains(t, fmt.Sprint(privileged["Deployment remora-system/remora-webhook"]), "--mode=privileged")
	require.Contains(t, fmt.Sprint(privileged["Deployment remora-system/remora-webhook"]), "--root=/srv/fast")
	require.Contains(t, fmt.Sprint(certManagerYAML["Deployment remora-system/remora-webhook"]), "--mode=node")
}

// TestValues checks that each value appears in the rendered objects, and that a user-provided
// certificate is mounted and trusted.
func TestValues(t *testing.T) {
	given := map[string]any{"certificate": "secret", "caBundle": "QUJD", "image": "registry.example:5000/remora:1", "imagePullSecrets": []any{map[string]any{"name": "pull"}},
		"blockVolumes": false, "dataDir": "/srv/fast", "evictionHard": "nodefs.available<5%", "webhookPort": 10250, "webhookMetricsPort": 9090, "nodeMetricsPort": 9091, "otlpEndpoint": "http://collector:4318",
		"webhookResources": map[string]any{"limits": map[string]any{"memory": "1Gi"}}, "webhookTolerations": []any{map[string]any{"key": "a"}},
		"nodeResources": map[string]any{"limits": map[string]any{"memory": "2Gi"}}, "nodeTolerations": []any{map[string]any{"key": "b"}}}
	require.Empty(t, schemaErrors(t, given))
	all := render(t, allTemplates(t), given)
	webhook, node := fmt.Sprint(all["Deployment remora-system/remora-webhook"]), fmt.Sprint(all["DaemonSet remora-system/remora-node"])
	for _, want := range []string{"--image=registry.example:5000/remora:1 ", "image:registry.example:5000/remora:1 ", "imagePullSecrets:[map[name:pull]]", "--listen=:10250", "containerPort:10250 name:webhook",
		"--metrics=:9090", "containerPort:9090 name:metrics", "--otlp-endpoint=http://collector:4318", "resources:map[limits:map[memory:1Gi]]", "tolerations:[map[key:a]]", "--tls-dir=/tls", "secretName:remora-webhook-tls"} {
		require.Contains(t, webhook, want)
	}
	for _, want := range []string{"image:registry.example:5000/remora:1 ", "imagePullSecrets:[map[name:pull]]", "--root=/srv/fast", "mountPath:/srv/fast", "path:/srv/fast", "--eviction-hard=nodefs.available<5%",
		"--no-block-volumes", "--listen=:9091", "containerPort:9091", "resources:map[limits:map[memory:2Gi]]", "tolerations:[map[key:b]]"} {
		require.Contains(t, node, want)
	}
	require.Contains(t, fmt.Sprint(all["Service remora-system/remora-webhook"]), "targetPort:webhook")
	for _, kind := range []string{"Mutating", "Validating"} {
		for _, w := range all[kind+"WebhookConfiguration /remora"]["webhooks"].([]any) {
			require.Equal(t, "QUJD", w.(map[string]any)["clientConfig"].(map[string]any)["caBundle"])
		}
	}
	require.NotContains(t, fmt.Sprint(all), "cert-manager.io")

	classes := render(t, readTemplate(t, "classes.yaml"), map[string]any{"classes": map[string]any{"default": map[string]any{"defaultSize": "10Gi"}, "fast": map[string]any{"engine": "local"}}})
	require.Len(t, classes, 2)
	require.Equal(t, map[string]any{"defaultSize": "10Gi"}, classes["VolumeClass /default"]["spec"])
	require.Empty(t, render(t, readTemplate(t, "classes.yaml"), nil))
	notes, err := execute(readTemplate(t, "NOTES.txt"), valuesWith(t, nil))
	require.NoError(t, err)
	require.Contains(t, notes, "kubectl -n remora-system rollout status daemonset/remora-node")
}

func TestValuesMergeWithBuiltInClasses(t *testing.T) {
	for _, c := range []struct{ mode, name, given, want string }{
		{"node", "replicated", `{"keepFor":"1h"}`, `{"keepFor":"1h","replicas":3}`},
		{"node", "replicated", `{"replicas":1}`, `{"replicas":1}`},
		{"node", "replicated", `{"witness":true}`, `{"witness":true}`},
		{"node", "replicated", `{"engine":"local"}`, `{"engine":"local"}`},
		{"privileged", "replicated", `{"keepFor":"1h"}`, `{"keepFor":"1h"}`},
		{"node", "witnessed", `{"keepFor":"1h"}`, `{"keepFor":"1h","replicas":2,"witness":true}`},
		{"node", "witnessed", `{"replicas":2}`, `{"replicas":2,"witness":true}`},
		{"node", "witnessed", `{"witness":false}`, `{"witness":false}`},
	} {
		var given node
		require.NoError(t, json.Unmarshal([]byte(c.given), &given))
		all := render(t, readTemplate(t, "classes.yaml"), node{"mode": c.mode, "classes": node{c.name: given}})
		got, _ := json.Marshal(all["VolumeClass /"+c.name]["spec"])
		require.JSONEq(t, c.want, string(got), c)
	}
}

func TestTheDataDirectoryCannotChangeUnderVolumes(t *testing.T) {
	check := func(mode, dataDir string, volumes ...node) error {
		pod := node{"volumes": []node{{"name": "keys"}, {"name": "root", "hostPath": node{"path": "/srv/fast"}}},
			"containers": []node{{"args": []string{"webhook", "--root=/srv/fast"}}}}
		running := map[string]string{"node": "DaemonSet remora-system/remora-node", "privileged": "Deployment remora-system/remora-webhook"}
		_, err := executeIn(map[string]node{"CustomResourceDefinition": {"spec": nil}, "Volume": {"items": volumes},
			running[mode]: {"spec": node{"template": node{"spec": pod}}}},
			readTemplate(t, "checks.yaml"), valuesWith(t, node{"mode": mode, "dataDir": dataDir}))
		return err
	}
	volume := node{"status": node{"members": nil}}
	for _, mode := range []string{"node", "privileged"} {
		require.ErrorContains(t, check(mode, "/var/lib/remora", volume), "fix: set dataDir to /srv/fast")
		require.NoError(t, check(mode, "/srv/fast", volume))
		require.NoError(t, check(mode, "/var/lib/remora"))
	}
}

func TestSharedStorageClass(t *testing.T) {
	const id = "StorageClass /remora-shared"
	text := readTemplate(t, "claims.yaml")
	require.Equal(t, map[string]any{"sharing": "cluster"}, render(t, text, nil)[id]["parameters"])
	require.NotContains(t, render(t, text, node{"sharedStorageClass": false}), id)
	require.Empty(t, schemaErrors(t, node{"sharedStorageClass": false}))
	// An earlier example created this name with sharing: node, and parameters are immutable.
	for sharing, rendered := range map[string]bool{"node": false, "cluster": true} {
		out, err := executeIn(map[string]node{"StorageClass": {"parameters": node{"sharing": sharing}}}, text, valuesWith(t, nil))
		require.NoError(t, err)
		require.Equal(t, rendered, strings.Contains(out, "name: remora-shared"), sharing)
	}
}

func TestBlockStorageClass(t *testing.T) {
	const id = "StorageClass /remora-block"
	text := readTemplate(t, "claims.yaml")
	require.Equal(t, map[string]any{"mode": "block"}, render(t, text, nil)[id]["parameters"])
	require.NotContains(t, render(t, text, node{"blockVolumes": false}), id)
}

func TestKeeperValues(t *testing.T) {
	given := map[string]any{"keeperServiceAccountAnnotations": map[string]any{"role": "r"},
		"keeperEnv": []any{map[string]any{"name": "A", "value": "b"}}, "keeperProxy": map[string]any{"NO_PROXY": "a,b"}}
	require.Empty(t, schemaErrors(t, given))
	all := render(t, allTemplates(t), given)
	require.Contains(t, fmt.Sprint(all["ServiceAccount remora-system/remora-keeper"]), "annotations:map[role:r]")
	require.Contains(t, fmt.Sprint(all["DaemonSet remora-system/remora-keeper"]), "map[name:NO_PROXY value:a,b] map[name:A value:b]]")
}

// schemaErrors validates values against values.schema.json, as Helm does, and returns the errors.
func schemaErrors(t *testing.T, given map[string]any) string {
	text, err := os.ReadFile("../../manifests/chart/values.schema.json")
	require.NoError(t, err)
	var s spec.Schema
	require.NoError(t, json.Unmarshal(text, &s))
	var messages []string
	for _, err := range validate.NewSchemaValidator(&s, nil, "", strfmt.Default).Validate(valuesWith(t, given)).Errors {
		messages = append(messages, err.Error())
	}
	return strings.Join(messages, "\n")
}

// TestBadValues checks that an unknown, malformed or conflicting value is rejected with an error
// that names the value.
func TestBadValues(t *testing.T) {
	require.Empty(t, schemaErrors(t, nil))
	_, err := execute(readTemplate(t, "checks.yaml"), valuesWith(t, nil))
	require.NoError(t, err)
	for _, c := range []struct {
		given map[string]any
		want  string
	}{
		{map[string]any{"kubletDir": "/x"}, "kubletDir"},
		{map[string]any{"disks": []any{map[string]any{"path": "mnt/a"}}}, "disks"},
		{map[string]any{"tenants": map[string]any{"budget": "0Gi"}}, "budget"},
		{map[string]any{"certificate": "letsencrypt"}, "certificate"},
		{map[string]any{"mode": "dev"}, "mode"},
		{map[string]any{"kubeletDir": "var/lib"}, "kubeletDir"},
		{map[string]any{"dataDir": "/srv/"}, "dataDir"},
		{map[string]any{"image": "remora:1 2"}, "image"},
		{map[string]any{"evictionHard": "5%"}, "evictionHard"},
		{map[string]any{"webhookPort": 70000}, "webhookPort"},
		{map[string]any{"webhookPort": "https"}, "webhookPort"},
		{map[string]any{"nodeResources": map[string]any{"request": map[string]any{}}}, "request"},
		{map[string]any{"classes": map[string]any{"default": map[string]any{"size": "1Gi"}}}, "size"},
		{map[string]any{"classes": map[string]any{"default": map[string]any{"replicas": "three"}}}, "replicas"},
	} {
		require.Contains(t, schemaErrors(t, c.given), c.want)
	}
	for _, c := range []struct {
		given map[string]any
		want  string
	}{
		{map[string]any{"mode": "privileged", "kubeletDir": "/var/lib/k0s/kubelet"}, `kubeletDir "/var/lib/k0s/kubelet" only applies to the node plugin`},
		{map[string]any{"mode": "privileged", "evictionHard": "nodefs.available<5%"}, "evictionHard"},
		{map[string]any{"mode": "privileged", "blockVolumes": false}, "blockVolumes"},
		{map[string]any{"certificate": "secret"}, `certificate "secret" requires caBundle`},
		{map[string]any{"caBundle": "QUJD"}, `certificate is "self-signed", which provides its own CA`},
		{map[string]any{"webhookPort": 8080}, "webhookPort and webhookMetricsPort are both 8080"},
		{map[string]any{"webhookMetricsPort": 8081}, "8081"},
		{node{"disks": []any{node{"path": "/a"}, node{"path": "/a"}}}, "list each disk once"},
		{node{"mode": "privileged", "tenants": node{"budget": "1Ti"}}, "need the node plugin"},
		{node{"otelEnv": node{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://collector:4318"}}, "set otlpEndpoint"},
	} {
		require.Empty(t, schemaErrors(t, c.given))
		_, err := execute(readTemplate(t, "checks.yaml"), valuesWith(t, c.given))
		require.ErrorContains(t, err, c.want)
	}
}

func TestADiskWithReplicasMustStayListed(t *testing.T) {
	const onA = "disk-1-3d1ca2c1"
	check := func(directory string, lost bool, listed string) error {
		_, err := execute(readTemplate(t, "checks.yaml"), valuesWith(t, node{"disks": []node{{"path": listed}}}), node{
			"metadata": node{"namespace": "shop", "name": "db"},
			"status":   node{"members": []node{{"node": "n2", "disk": directory, "lost": lost}}}})
		return err
	}
	require.NoError(t, check(onA, false, "/run/disks/a"))
	require.ErrorContains(t, check(onA, false, "/run/disks/b"), "shop/db has a replica on node n2")
	require.NoError(t, check(onA, true, "/run/disks/b"))
	require.NoError(t, check("disk-12", false, "/run/disks/b"), "the data directory need not be listed")
}

// TestCABundle checks that caBundle must be base64-encoded PEM certificates, and that the error
// describes what is wrong with any other input.
func TestCABundle(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	der, encode := server.Certificate().Raw, base64.StdEncoding.EncodeToString
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	key := pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: []byte("secret")})
	for bundle, want := range map[string]string{
		encode(certificate): "",
		// The output of openssl x509 -text has a description before the certificate.
		encode(append([]byte("Certificate:\n    Data:\n"), append(certificate, certificate...)...)): "",
		string(certificate):                 "not a single line of base64",
		encode(certificate) + "\n":          "not a single line of base64",
		encode(der):                         "does not decode to a PEM certificate",
		"Zm9v":                              "does not decode to a PEM certificate",
		"Zm9":                               "does not decode to a PEM certificate",
		encode(append(certificate, key...)): "private key",
		encode(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der[:100]})): "x509",
	} {
		given := map[string]any{"certificate": "secret", "caBundle": bundle}
		require.Empty(t, schemaErrors(t, given))
		_, err := execute(readTemplate(t, "checks.yaml"), valuesWith(t, given))
		if want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, want)
		}
	}
}

// TestKubeletDirComponents checks that the k0s and microk8s components change the kubelet directory
// everywhere that the chart value kubeletDir does.
func TestKubeletDirComponents(t *testing.T) {
	text := allTemplates(t)
	const id = "DaemonSet remora-system/remora-node"
	usual, err := json.Marshal(render(t, text, nil)[id])
	require.NoError(t, err)
	for name, dir := range map[string]string{"k0s": "/var/lib/k0s/kubelet", "microk8s": "/var/snap/microk8s/common/var/lib/kubelet"} {
		component, err := os.ReadFile("../../manifests/components/" + name + "/kustomization.yaml")
		require.NoError(t, err)
		var k struct{ Patches []struct{ Patch string } }
		require.NoError(t, yaml.Unmarshal(component, &k))
		require.Len(t, k.Patches, 1)
		operations, err := yaml.YAMLToJSON([]byte(k.Patches[0].Patch))
		require.NoError(t, err)
		patch, err := jsonpatch.DecodePatch(operations)
		require.NoError(t, err)
		patched, err := patch.Apply(usual)
		require.NoError(t, err)
		require.NotContains(t, string(patched), `"/var/lib/kubelet`)
		want, err := json.Marshal(render(t, text, map[string]any{"kubeletDir": dir})[id])
		require.NoError(t, err)
		require.JSONEq(t, string(want), string(patched), name)
	}
}

// allTemplates returns the chart's templates as one.
func allTemplates(t *testing.T) string {
	files, err := filepath.Glob("../../manifests/chart/templates/*.yaml")
	require.NoError(t, err)
	all := readTemplate(t, "_helpers.tpl")
	for _, file := range files {
		if _, rendered := outputOf(filepath.Base(file)); rendered {
			all += "\n---\n" + readTemplate(t, filepath.Base(file))
		}
	}
	return all
}

func TestTelemetryValues(t *testing.T) {
	given := node{"otlpEndpoint": "grpc://collector:4317", "otelEnv": node{"OTEL_RESOURCE_ATTRIBUTES": "a=1,b=2"}}
	require.Empty(t, schemaErrors(t, given))
	all := render(t, allTemplates(t), given)
	for name, kind := range map[string]string{"webhook": "Deployment", "controller": "Deployment", "node": "DaemonSet", "keeper": "DaemonSet"} {
		require.Contains(t, fmt.Sprint(all[kind+" remora-system/remora-"+name]),
			"map[name:OTEL_EXPORTER_OTLP_ENDPOINT value:grpc://collector:4317] map[name:OTEL_RESOURCE_ATTRIBUTES value:a=1,b=2]")
	}
	require.Contains(t, fmt.Sprint(all["Deployment remora-system/remora-webhook"]), "--otlp-inherit")
	require.Contains(t, schemaErrors(t, node{"otelEnv": node{"SAMPLER": "x"}}), "SAMPLER")
}

// A rendered file that no kustomization lists would be missing from installations without Helm.
func TestRenderedFilesAreListed(t *testing.T) {
	files, err := filepath.Glob("../../manifests/chart/templates/*.yaml")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		if to, rendered := outputOf(filepath.Base(file)); rendered {
			list, err := os.ReadFile(filepath.Join("../../manifests", filepath.Dir(to.file), "kustomization.yaml"))
			require.NoError(t, err)
			require.Contains(t, string(list), "- "+filepath.Base(to.file)+"\n")
		}
	}
}
