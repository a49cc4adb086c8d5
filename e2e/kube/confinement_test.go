//go:build kube

package kube

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// nodeUser has the credentials that are on one node.
type nodeUser struct {
	*space
	node   string
	token  string
	api    client.Client
	secret recoverykey.Private
}

func (s *space) asNode(node string) nodeUser {
	token, err := s.k.run(s.t.Context(), "", "-n", "remora-system", "create", "token", "remora-node",
		"--bound-object-kind=Pod", "--bound-object-name="+s.readyPods("node")[node].Name)
	require.NoError(s.t, err)
	u, cfg := nodeUser{space: s, node: node, token: strings.TrimSpace(token)}, rest.AnonymousClientConfig(s.k.rest)
	cfg.BearerToken = u.token
	u.api, err = reader.NewClient(cfg)
	require.NoError(s.t, err)
	file, err := os.ReadFile(s.dataPath(node, ".node", "delivery.key"))
	require.NoError(s.t, err)
	u.secret, err = recoverykey.ParsePrivate(file)
	require.NoError(s.t, err)
	return u
}

// readsKey reports whether the node can decrypt a volume's key from the delivery of any node.
func (u nodeUser) readsKey(o *v1alpha1.VolumeObject) bool {
	for _, in := range []string{"remora-system", v1alpha1.KeysNamespace} {
		err := u.api.Get(u.t.Context(), client.ObjectKey{Namespace: in, Name: volume.KeySecret(o.ID())}, &corev1.Secret{})
		require.True(u.t, apierrors.IsForbidden(err), err)
	}
	item := "key/" + o.Namespace + "/" + o.ID()
	for _, node := range allNodes {
		var m corev1.ConfigMap
		var delivered struct {
			Entries map[string]struct{ Data []byte }
		}
		require.NoError(u.t, u.api.Get(u.t.Context(), client.ObjectKey{Namespace: "remora-system", Name: "delivery." + node}, &m))
		require.NoError(u.t, json.Unmarshal([]byte(m.Data["v1"]), &delivered))
		if _, err := u.secret.Unwrap(node, item, delivered.Entries[item].Data); err == nil {
			return true
		}
	}
	return false
}

// change sends an update of a Volume as a dry run.
func (u nodeUser) change(name string, edit func(*v1alpha1.Volume)) (err error) {
	u.until("an update without a conflict", func() bool {
		o := u.object(name)
		v := new(o.Volume()).Clone()
		edit(&v)
		volume.Store(o, v, time.Now())
		err = u.api.Update(u.t.Context(), o, client.DryRunAll)
		return !apierrors.IsConflict(err)
	})
	return err
}

// callPlugin posts to another node's controller API with this node's token, and a certificate of its CA.
func (u nodeUser) callPlugin(node, method, path string) int {
	ca, err := identity.OpenNodeCA(u.dataPath(u.node, ".node", "authority", u.node), u.node, nil)
	require.NoError(u.t, err)
	issued, err := ca.Issue(identity.Identity{Tenant: u.name, Pod: "plugin"}, 0)
	require.NoError(u.t, err)
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true, //nolint:gosec // the client is under test
		Certificates: []tls.Certificate{{Certificate: [][]byte{issued.Chain[0].Raw}, PrivateKey: issued.Key}}}}
	defer transport.CloseIdleConnections()
	address := net.JoinHostPort(u.readyPods("node")[node].Status.PodIP, "9444")
	request, err := http.NewRequestWithContext(u.t.Context(), method, "https://"+address+path+"?tenant="+u.name, nil)
	require.NoError(u.t, err)
	request.Header.Set("Authorization", "Bearer "+u.token)
	response, err := transport.RoundTrip(request)
	require.NoError(u.t, err)
	require.NoError(u.t, response.Body.Close())
	return response.StatusCode
}

// TestNodeConfinement uses the credentials of node n1 on a volume of that node, and on one of n2.
func TestNodeConfinement(t *testing.T) {
	s := newLocalSpace(t)
	if s.k.lacksPolicies {
		t.Skip("needs admission policies")
	}
	for _, node := range allNodes[:2] {
		s.apply(oneReplica(barePod(node, annotated("data"), selectNode(node), idleContainer())))
		s.ready(node)
	}
	u, own, other := s.asNode("n1"), s.object("data-n1"), s.object("data-n2")
	require.True(t, u.readsKey(own))
	require.False(t, u.readsKey(other))

	for what, edit := range map[string]func(*v1alpha1.Volume){
		"change": func(v *v1alpha1.Volume) { v.OwnerPod = "other" },
		"join": func(v *v1alpha1.Volume) {
			v.Members = append(v.Members, v1alpha1.Member{Replica: volume.NewID(), Node: "n1", Disk: "disk-9", Role: v1alpha1.RoleLearner})
		},
	} {
		require.NoError(t, u.change(own.Name, edit), what)
		require.ErrorContains(t, u.change(other.Name, edit), "node n1 has no grant", what)
	}
	require.Equal(t, http.StatusOK, u.callPlugin("n2", http.MethodGet, health.Path))
	for _, path := range []string{health.RelayPath, health.SidecarPath} {
		require.Equal(t, http.StatusForbidden, u.callPlugin("n2", http.MethodPost, path))
	}

	twin := volume.Revived(own)
	twin.Name, twin.Status.ID, twin.Status.ProposedBy = "twin", other.ID(), "n1"
	require.NoError(t, u.api.Create(t.Context(), twin))
	s.gone("volumes.remora.dev", "twin")
	require.False(t, u.readsKey(other), "a Volume with another's ID must not earn its key")

	require.NoError(t, s.setSpec(other.Name, `{"replicas":3}`))
	s.inSync(other.Name, 3)
	require.True(t, u.readsKey(other))

	direct := "http://" + net.JoinHostPort(s.pod("n2").Status.PodIP, "9440")
	s.inPod("n1", "wget -qO- "+direct+"/readyz")
	require.Regexp(t, `403.*\n.*403`, s.inPod("n1", "for p in status metrics; do wget -qO- "+direct+"/$p 2>&1 || true; done"))
	plugin := s.readyPods("node")["n2"].Status.PodIP + ":9441"
	code, _ := s.scrapePath(plugin, "/metrics/sidecars", "")
	require.Equal(t, http.StatusUnauthorized, code)
	_, relayed := s.scrapePath(plugin, "/metrics/sidecars", s.metricsToken())
	require.Contains(t, relayed, `up{namespace="`+s.name+`",pod="n2"} 1`)
	for line := range strings.Lines(s.kubectl("get", "--raw", "/api/v1/namespaces/"+s.name+"/pods/n2:9440/proxy/metrics")) {
		if strings.HasPrefix(line, "# TYPE") {
			require.Contains(t, relayed, line)
		}
	}
}

// TestRebootWithoutController restarts a sidecar and reboots every node while no controller runs.
func TestRebootWithoutController(t *testing.T) {
	s := newFaultySpace(t)
	p := s.startDatabase()
	s.system("scale", "deployment/remora-controller", "--replicas=0")
	t.Cleanup(func() {
		_, err := s.k.run(context.WithoutCancel(t.Context()), "", "-n", "remora-system", "scale", "deployment/remora-controller", "--replicas=2")
		require.NoError(t, err)
	})
	s.until("the controller to stop", func() bool { return len(s.readyPods("controller")) == 0 })
	s.kill(p, "remora")
	s.waitForWrites(p)
	acknowledged, _ := progress(s.logOnNode(p, "writer"))
	for _, verb := range []string{"node-kill", "node-up"} {
		for _, node := range allNodes {
			s.clusterCommand(verb, node)
		}
	}
	s.until("the writer", func() bool { return s.resumed("db-0") >= acknowledged })
	s.until("new writes", func() bool { now, _ := progress(s.logs("db-0", "writer")); return now > s.resumed("db-0") })
}
