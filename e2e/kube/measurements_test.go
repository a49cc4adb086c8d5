//go:build kube

package kube

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// admit requests the dry-run creation of a pod with a Remora volume, through `kubectl proxy`.
func (s *space) admit(proxy string, i int) error {
	return s.create(proxy, fmt.Sprintf(`"name":"p-%d","annotations":{"remora.dev/volumes":"data","data.remora.dev/size":"1Gi"}`, i), "", `"name":"remora"`)
}

// admitPlain is like admit, for a pod with an emptyDir.
func (s *space) admitPlain(proxy string, i int) error {
	return s.create(proxy, fmt.Sprintf(`"name":"e-%d"`, i), `"volumes":[{"name":"data","emptyDir":{}}],`, `"emptyDir"`)
}

func (s *space) create(proxy, metadata, volumes, want string) error {
	pod := fmt.Sprintf(`{"apiVersion":"v1","kind":"Pod","metadata":{%s},"spec":{%s
		"securityContext":{"runAsNonRoot":true,"runAsUser":1000,"seccompProfile":{"type":"RuntimeDefault"}},"containers":[{"name":"app","image":"x",
		"securityContext":{"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]}},"volumeMounts":[{"name":"data","mountPath":"/data"}]}]}}`, metadata, volumes)
	resp, err := http.Post(proxy+"/api/v1/namespaces/"+s.name+"/pods?dryRun=All", "application/json", strings.NewReader(pod))
	if err != nil {
		return err
	}
	text, err := io.ReadAll(resp.Body)
	_ = resp.Body.Close()
	if err != nil || resp.StatusCode != http.StatusCreated || !bytes.Contains(text, []byte(want)) {
		return fmt.Errorf("%s: %s: %w", resp.Status, text, err)
	}
	return nil
}

// proxy starts `kubectl proxy` and returns its URL.
func (s *space) proxy() string {
	cmd := exec.Command(s.k.kubectl, "proxy", "--port=0")
	cmd.Env = append(os.Environ(), "KUBECONFIG="+s.k.config)
	out, err := cmd.StdoutPipe()
	require.NoError(s.t, err)
	require.NoError(s.t, cmd.Start())
	s.t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	line, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(s.t, err)
	address := regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(line)
	require.NotEmpty(s.t, address, line)
	return "http://" + address
}

// memory describes the proportional set size and CPU time of the processes in the named container,
// for all pods whose name contains part.
func (s *space) memory(namespace, part, container string) (lines []string) {
	s.t.Helper()
	out, err := s.k.run(s.t.Context(), "", "-n", namespace, "get", "pods", "-o", "json")
	require.NoError(s.t, err)
	var list corev1.PodList
	require.NoError(s.t, json.Unmarshal([]byte(out), &list))
	ids := map[string][]string{}
	for i := range list.Items {
		p := &list.Items[i]
		if id := containerID(p, container); id != "" && strings.Contains(p.Name, part) {
			ids[p.Spec.NodeName] = append(ids[p.Spec.NodeName], id)
		}
	}
	for node, containers := range ids {
		out, err := s.k.execOnNode(s.t.Context(), node, fmt.Sprintf(`
			for d in $(grep -lE '%s' /proc/[0-9]*/cgroup 2>/dev/null); do d=${d%%/cgroup}
			echo $(tr '\0' ' ' <$d/cmdline | cut -d' ' -f1) $(awk '/^Pss:/ {print $2}' $d/smaps_rollup) $(sed 's/.*) //' $d/stat | cut -d' ' -f12,13); done`, strings.Join(containers, "|")))
		require.NoError(s.t, err)
		sums, count := map[string][2]int{}, map[string]int{}
		for l := range strings.SplitSeq(out, "\n") {
			var program string
			var pss, user, system int
			if n, _ := fmt.Sscan(l, &program, &pss, &user, &system); n == 4 {
				sums[program] = [2]int{sums[program][0] + pss, sums[program][1] + user + system}
				count[program]++
			}
		}
		for program, v := range sums {
			lines = append(lines, fmt.Sprintf("%s: %d of %s hold %.1f MiB (PSS), have used %.2f s of CPU", node, count[program], program, float64(v[0])/1024, float64(v[1])/100))
		}
	}
	slices.Sort(lines)
	return lines
}

// TestManyPodsOnOneNode starts many pods with a volume on one node, and reports the idle memory and
// CPU use of the sidecars and node plugins.
func TestManyPodsOnOneNode(t *testing.T) {
	s := newSpace(t)
	// Lower the CPU request, because 100 sidecars with the default of 50m do not fit on a two-core
	// node.
	s.class("e2e-crowd", "{replicas: 1, sidecar: {resources: {requests: {cpu: 5m, memory: 16Mi}}}}")
	started := time.Now()
	s.apply(strings.Replace(strings.Replace(strings.Replace(oneReplica(statefulSet("many", *crowd, shell("app", "data", "echo x >/data/x; exec sleep 100000"))), "serviceName: many,",
		"serviceName: many, podManagementPolicy: Parallel,", 1), "data.remora.dev/size: 8Gi", "data.remora.dev/size: 8Gi, data.remora.dev/class: e2e-crowd", 1), "terminationGracePeriodSeconds: 5,", "terminationGracePeriodSeconds: 1, nodeSelector: {kubernetes.io/hostname: "+s.someNode()+"},", 1))
	deadline := time.Now().Add(8 * time.Minute)
	for ready := ""; ready != strconv.Itoa(*crowd); ready = s.kubectl("get", "statefulset", "many", "-o", "jsonpath={.status.readyReplicas}") {
		require.True(t, time.Now().Before(deadline), "%s of %d pods are ready", ready, *crowd)
		time.Sleep(time.Second)
	}
	t.Logf("FIGURE crowd: %d pods on one node are ready after %.0f s", *crowd, time.Since(started).Seconds())
	time.Sleep(10 * time.Second)
	first := append(s.memory(s.name, "many", "remora"), s.memory("remora-system", "node", "node")...)
	time.Sleep(30 * time.Second)
	second := append(s.memory(s.name, "many", "remora"), s.memory("remora-system", "node", "node")...)
	for i := range first {
		t.Log("FIGURE crowd:", first[i], "; 30 s later:", second[min(i, len(second)-1)])
	}
}

func (s *space) someNode() string {
	return s.kubectl("get", "nodes", "-o", "jsonpath={.items[0].metadata.name}")
}
