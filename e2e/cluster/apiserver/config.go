// Package apiserver runs a real Kubernetes API server with its own etcd. `make cluster` uses Config
// for its control plane, and admission tests use Start to get a private server.
package apiserver

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"github.com/remora-storage/remora/e2e/cluster/pki"
)

// Config configures an API server and its etcd.
type Config struct {
	// Dir holds the keys (pki/), etcd's data (etcd/) and the logs.
	Dir string
	// Host and Port are the listen address of the API server.
	Host string
	Port int
	// EtcdPort and EtcdPeerPort are the ports on which etcd listens at 127.0.0.1.
	EtcdPort, EtcdPeerPort int
	// Services is the CIDR range of Service IPs. FirstService is the first IP in that range, which
	// belongs to the API server.
	Services, FirstService string
	// Nodes is set if the cluster has kubelets and a controller manager. It enables node
	// authorization and service account admission. Without it, pods are stored but never run, and
	// namespaces have no default service account.
	Nodes bool
	// Args are additional arguments for kube-apiserver.
	Args []string
}

// PKI returns the directory of the keys and certificates. The file admin.kubeconfig in that
// directory has full permissions.
func (c Config) PKI() string { return filepath.Join(c.Dir, "pki") }

// URL returns the base URL of the API server.
func (c Config) URL() string { return "https://" + net.JoinHostPort(c.Host, strconv.Itoa(c.Port)) }

// Keys generates the keys and certificates of the control plane, and returns the cluster CA.
func (c Config) Keys() (*pki.CA, error) {
	dir := c.PKI()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	ca, err := pki.New(dir, "ca")
	if err != nil {
		return nil, err
	}
	front, err := pki.New(dir, "front-ca")
	if err != nil {
		return nil, err
	}
	const svc = "kubernetes.default.svc"
	err = ca.IssueTo(dir, "apiserver", "kube-apiserver", nil, c.Host, c.FirstService, "127.0.0.1", "localhost",
		"kubernetes", "kubernetes.default", svc, svc+".cluster.local")
	if err != nil {
		return nil, err
	}
	if err := ca.IssueTo(dir, "kubelet-client", "kube-apiserver-kubelet-client", []string{"system:masters"}); err != nil {
		return nil, err
	}
	if err := front.IssueTo(dir, "front-client", "front-proxy-client", nil); err != nil {
		return nil, err
	}
	if err := pki.ServiceAccountKey(dir); err != nil {
		return nil, err
	}
	return ca, ca.Kubeconfig(filepath.Join(dir, "admin.kubeconfig"), c.URL(), "admin", "system:masters")
}

// EtcdArgs returns the arguments for etcd. They disable fsync, because test data need not survive a
// power failure.
func (c Config) EtcdArgs() []string {
	client, peer := fmt.Sprintf("http://127.0.0.1:%d", c.EtcdPort), fmt.Sprintf("http://127.0.0.1:%d", c.EtcdPeerPort)
	return []string{"--name=remora", "--data-dir=" + filepath.Join(c.Dir, "etcd"), "--unsafe-no-fsync", "--log-level=warn",
		"--listen-client-urls=" + client, "--advertise-client-urls=" + client,
		"--listen-peer-urls=" + peer, "--initial-advertise-peer-urls=" + peer, "--initial-cluster=remora=" + peer}
}

// ServerArgs returns the arguments for kube-apiserver.
func (c Config) ServerArgs() []string {
	p := func(name string) string { return filepath.Join(c.PKI(), name) }
	args := []string{
		fmt.Sprintf("--etcd-servers=http://127.0.0.1:%d", c.EtcdPort),
		"--bind-address=" + c.Host, "--advertise-address=" + c.Host, fmt.Sprintf("--secure-port=%d", c.Port),
		"--service-cluster-ip-range=" + c.Services,
		"--client-ca-file=" + p("ca.crt"), "--tls-cert-file=" + p("apiserver.crt"), "--tls-private-key-file=" + p("apiserver.key"),
		"--service-account-issuer=https://kubernetes.default.svc.cluster.local",
		"--service-account-key-file=" + p("sa.pub"), "--service-account-signing-key-file=" + p("sa.key"),
		"--allow-privileged=true", "--profiling=false", "--v=1",
	}
	if !c.Nodes {
		return append(append(args, "--authorization-mode=RBAC", "--disable-admission-plugins=ServiceAccount",
			"--endpoint-reconciler-type=none"), c.Args...)
	}
	return append(append(args, "--authorization-mode=Node,RBAC", "--enable-admission-plugins=NodeRestriction",
		"--kubelet-client-certificate="+p("kubelet-client.crt"), "--kubelet-client-key="+p("kubelet-client.key"),
		"--kubelet-certificate-authority="+p("ca.crt"), "--kubelet-preferred-address-types=InternalIP",
		"--requestheader-client-ca-file="+p("front-ca.crt"), "--requestheader-allowed-names=front-proxy-client",
		"--requestheader-extra-headers-prefix=X-Remote-Extra-", "--requestheader-group-headers=X-Remote-Group",
		"--requestheader-username-headers=X-Remote-User",
		"--proxy-client-cert-file="+p("front-client.crt"), "--proxy-client-key-file="+p("front-client.key"),
		// The API server runs outside the pod network, so it must call webhooks at their pod IPs
		// instead of their Service IP.
		"--enable-aggregator-routing=true"), c.Args...)
}
