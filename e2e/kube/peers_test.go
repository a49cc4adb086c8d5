//go:build kube

package kube

import (
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/internal/replication/transport"
	"github.com/remora-storage/remora/volume/health"
)

// TestClosedEgress drops packets from the pod to the keepers, as a NetworkPolicy would. An event
// and doctor must both recommend a valid egress rule.
func TestClosedEgress(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	p := s.startDatabase()
	rule := "ip rule %s pref 10 from " + p.Status.PodIP + " ipproto tcp dport 9442 blackhole"
	open := sync.OnceFunc(func() { s.nodeShell(p.Spec.NodeName, fmt.Sprintf(rule, "del")) })
	s.nodeShell(p.Spec.NodeName, fmt.Sprintf(rule, "add"))
	defer open()
	closed := time.Now()
	s.until("the event about unreachable peers", func() bool { return len(s.eventsOf(s.name, health.ReasonUnreachable)) > 0 })
	t.Log("FIGURE event after", time.Since(closed).Round(time.Millisecond))
	_, advice, _ := strings.Cut(s.eventsOf(s.name, health.ReasonUnreachable)[0].Message, "add this rule: ")
	require.Contains(t, advice, "port: 9442")
	s.apply(`{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: advised}, spec: {podSelector: {}, ` + advice + `}}`)
	out, _ := s.remora("doctor")
	require.Contains(t, out, advice)
	open()
	s.waitForWrites(p)
	s.requireSameReplicas("data-db-0")
}

// TestMesh applies the firewall rules of a service mesh whose proxy is down. They block all inbound
// connections, and all outbound connections except to the ports that the pod's annotations exclude.
// Replication must keep working.
func TestMesh(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	p := s.startDatabase()
	ports := p.Annotations["traffic.sidecar.istio.io/excludeOutboundPorts"]
	require.Equal(t, ports, p.Annotations["config.linkerd.io/skip-outbound-ports"])
	s.nodeShell(p.Spec.NodeName, fmt.Sprintf(`nsenter -t %s -n nft 'table ip mesh {
chain in { type filter hook input priority 0; iifname "eth0" tcp flags syn / syn,ack drop; }
chain out { type filter hook output priority 0; oifname "eth0" tcp dport != { %s } drop; }
}'`, strings.Fields(s.processes(p, "remora")[0])[0], ports))
	s.restartSidecar("db-0")
	s.waitForWrites(p)
	s.requireSameReplicas("data-db-0")
}

// TestUnauthorizedPeers checks that a keeper rejects and counts peers that are not members of a
// volume, even if they have a valid cluster certificate and know the volume's IDs.
func TestUnauthorizedPeers(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	p := s.startDatabase()
	o, home, others := s.object("data-db-0"), p.Spec.NodeName, otherThan(p.Spec.NodeName)
	keeperIP := s.readyPods("keeper")[others[0]].Status.PodIP
	ids := map[string]uint64{}
	ids["group"], _ = strconv.ParseUint(o.Status.Group, 16, 64)
	for _, m := range o.Status.Members {
		ids[m.Node], _ = strconv.ParseUint(m.Replica, 16, 64)
	}
	caOf := func(node string) *identity.CA {
		ca, err := identity.OpenNodeCA(s.dataPath(node, ".node", "authority", node), node, nil)
		require.NoError(t, err)
		return ca
	}
	// ask impersonates the owner's replica and asks whether the keeper's replica is in sync.
	ask := func(ca *identity.CA, id identity.Identity) error {
		issued, err := ca.Issue(id, time.Hour)
		require.NoError(t, err)
		text, err := issued.PEM()
		var credentials identity.Handed
		require.NoError(t, errors.Join(err, credentials.Set(text, caOf(others[0]).Roots())))
		conn, err := transport.Open(t.Context(), transport.Config{TLS: credentials.TLS, Handler: allowAll{},
			Self: identity.Identity{Tenant: s.name, Pod: id.Pod}, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		defer conn.Close()
		_, err = conn.Bulk(t.Context(), keeperIP+":9442", transport.Request{Kind: 2, Group: ids["group"], From: ids[home], To: ids[others[0]]})
		return err
	}
	token := s.metricsToken()
	refused := func(reason string) string {
		_, text := s.scrape(keeperIP+":9445", token)
		return regexp.MustCompile(`refused\w*\{reason="` + reason + `",tenant="` + s.name + `"\} .*`).FindString(text)
	}
	as := func(tenant, pod string) identity.Identity {
		return identity.Identity{Tenant: tenant, Pod: pod, Volumes: []string{o.Name}}
	}
	require.NoError(t, ask(caOf(home), as(s.name, "db-0")), "the real owner must be accepted")
	untrustedCA, err := identity.OpenNodeCA(t.TempDir(), home, nil)
	require.NoError(t, err)
	for who, c := range map[string]struct {
		ca     *identity.CA
		id     identity.Identity
		reason string
	}{
		"another tenant":              {caOf(home), as("other", "db-0"), "tenant"},
		"another pod":                 {caOf(home), as(s.name, "web-0"), "not_a_member"},
		"the owner's name, elsewhere": {caOf(others[1]), as(s.name, "db-0"), "not_a_member"},
		"another node's keeper":       {caOf(others[1]), identity.Identity{Tenant: s.name, Pod: "keeper", Keeper: true}, "not_a_member"},
		"an untrusted CA":             {untrustedCA, as(s.name, "db-0"), "unknown_authority"},
	} {
		before := refused(c.reason)
		require.Error(t, ask(c.ca, c.id), who)
		s.until("the rejection metric for "+who, func() bool { return refused(c.reason) != before })
	}
	s.waitForWrites(p)
	s.requireSameReplicas("data-db-0")
}

type allowAll struct{ transport.Handler }

func (allowAll) Authorize(transport.Identity, uint64, uint64, uint64) error { return nil }
