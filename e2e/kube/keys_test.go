//go:build kube

package kube

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/volume"
)

// keyService is a Vault server on the cluster's bridge, with a transit key and Kubernetes logins.
type keyService struct {
	s                     *space
	program, dir, address string
	token, unsealKey      string
	stop                  func()
}

func (s *space) startKeyService() *keyService {
	v := &keyService{s: s, program: s.program("vault", "vault"), dir: s.t.TempDir()}
	listen, _ := freeAddress(s.t, here.bridgeAddress())
	v.address = "http://" + listen
	require.NoError(s.t, os.WriteFile(filepath.Join(v.dir, "config.hcl"), fmt.Appendf(nil, `disable_mlock = true
storage "file" { path = "data" }
listener "tcp" {
  address     = %q
  tls_disable = true
}`, listen), 0o600))
	v.start()
	var secrets struct {
		Keys  []string `json:"unseal_keys_hex"`
		Token string   `json:"root_token"`
	}
	require.NoError(s.t, json.Unmarshal([]byte(v.run("", "operator", "init", "-key-shares=1", "-key-threshold=1", "-format=json")), &secrets))
	v.token, v.unsealKey = secrets.Token, secrets.Keys[0]
	v.unseal()
	v.run("", "secrets", "enable", "transit")
	v.run("", "write", "-f", "transit/keys/remora")
	v.run(`path "transit/encrypt/remora" { capabilities = ["update"] }
path "transit/decrypt/remora" { capabilities = ["update"] }`, "policy", "write", "remora", "-")
	cluster, err := clientcmd.BuildConfigFromFlags("", s.k.config)
	require.NoError(s.t, err)
	require.NoError(s.t, rest.LoadTLSFiles(cluster))
	v.run("", "auth", "enable", "kubernetes")
	v.run("", "write", "auth/kubernetes/config", "kubernetes_host="+cluster.Host, "kubernetes_ca_cert="+string(cluster.CAData),
		"disable_local_ca_jwt=true")
	v.run("", "write", "auth/kubernetes/role/remora", "token_policies=remora", "token_ttl=30s",
		"bound_service_account_names=remora-node,remora-controller", "bound_service_account_namespaces=remora-system")
	return v
}

func (v *keyService) command(args ...string) *exec.Cmd {
	cmd := exec.Command(v.program, args...)
	cmd.Dir, cmd.Env = v.dir, []string{"HOME=" + v.dir, "VAULT_ADDR=" + v.address, "VAULT_TOKEN=" + v.token}
	return cmd
}

func (v *keyService) run(stdin string, args ...string) string {
	v.s.t.Helper()
	var stderr strings.Builder
	cmd := v.command(args...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	require.NoError(v.s.t, err, stderr.String())
	return string(out)
}

// start starts the server, which is sealed at first.
func (v *keyService) start() {
	server := v.command("server", "-config=config.hcl")
	require.NoError(v.s.t, server.Start())
	v.stop = sync.OnceFunc(func() { _, _ = server.Process.Kill(), server.Wait() })
	v.s.t.Cleanup(v.stop)
	v.s.until("the key service", func() bool { out, _ := v.command("status").Output(); return len(out) > 0 })
}

func (v *keyService) unseal() { v.run("", "operator", "unseal", v.unsealKey) }

// awaitKeys waits until both Secrets of a volume's key have only the form with a field that starts with prefix.
func (s *space) awaitKeys(name, field, prefix string) {
	s.t.Helper()
	for _, namespace := range []string{"remora-system", v1alpha1.KeysNamespace} {
		s.until(fmt.Sprintf("the key of %s in %s to have %s=%s", name, namespace, field, prefix), func() bool {
			var secret corev1.Secret
			err := s.k.objects.Get(s.t.Context(), client.ObjectKey{Namespace: namespace, Name: volume.KeySecret(s.object(name).ID())}, &secret)
			return err == nil && len(secret.Data[field]) > 0 && strings.HasPrefix(string(secret.Data[field]), prefix) &&
				(len(secret.Data["key"]) == 0) != (len(secret.Data["wrapped"]) == 0)
		})
	}
}

// awaitRewrapped waits until a current controller reports that it has handled all keys, including those
// that earlier tests have left for their deleted volumes.
func (s *space) awaitRewrapped(text string) {
	s.t.Helper()
	s.until("the event KeysRewrapped with "+text, func() bool {
		events := s.eventsOf("remora-system", "KeysRewrapped")
		for _, p := range s.readyPods("controller") {
			for _, e := range events {
				if e.InvolvedObject.Name == p.Name && strings.Contains(e.Message, text) {
					return true
				}
			}
		}
		return false
	})
}

func (s *space) awaitKeyServiceFinding(text string) {
	s.t.Helper()
	finding := regexp.MustCompile("key service.*" + text)
	s.until("doctor to report: "+finding.String(), func() bool {
		out, _ := s.remora("doctor") // fails while there is a problem
		return finding.MatchString(out)
	})
}

// TestKeyService runs pgbench while its volume's key is wrapped, rotated and unwrapped again, and while
// the server is down and then sealed.
func TestKeyService(t *testing.T) {
	b, s := newBackup(t), newFaultySpace(t)
	vault := s.startKeyService()
	s.backedClass(b, "")
	s.applyBacked(statefulSet("db", 1, postgresServer()), s.name, "")
	p := s.ready("db-0")
	s.initPostgres(p)
	s.inSync("data-db-0", 3)
	load := s.startPostgresLoad("db-0")
	s.configure("keyService: {address: '" + vault.address + "'}")
	s.awaitKeys("data-db-0", "wrapped", "vault:v1:")
	s.waitForLoad(load)

	vault.run("", "write", "-f", "transit/keys/remora/rotate")
	s.awaitKeys("data-db-0", "wrapped", "vault:v2:")
	s.awaitRewrapped("vault:v2")
	vault.run("", "write", "transit/keys/remora/config", "min_decryption_version=2")
	s.waitForLoad(load)

	vault.stop()
	s.mustRemora("snapshot", "create", "during", "-l", "app=db", "--wait=0")
	s.awaitEvent("during", "SnapshotWarning", "waiting: cannot read the volume's key: key service")
	s.apply(statefulSet("new", 1, writerContainer("data")))
	s.awaitEvent("new-0", "KeyUnavailable", "connection refused")
	s.restartSidecar("db-0")
	s.kill(s.readyPods("keeper")[otherThan(p.Spec.NodeName)[0]], "keeper")
	s.waitForLoad(load)
	s.inSync("data-db-0", 3)
	vault.start()
	s.awaitEvent("new-0", "KeyUnavailable", "sealed")
	s.awaitKeyServiceFinding("sealed")
	s.waitForLoad(load)
	vault.unseal()
	s.snapshotIn("during", v1alpha1.SnapshotStored)
	s.waitForWrites(s.ready("new-0"))
	s.inSync("data-new-0", 3)
	s.awaitKeys("data-new-0", "wrapped", "vault:v2:")
	s.awaitKeyServiceFinding("is usable")

	// New node plugins have no cached keys, so the next pod proves that the wrapped key opens.
	s.system("rollout", "restart", "daemonset/remora-node")
	require.NoError(t, s.k.rolledOut(t.Context()))
	s.successor("new-0", *remoraName)

	s.configure("keyService: {address: '" + vault.address + "', key: none}")
	s.awaitKeys("data-db-0", "key", "")
	s.awaitKeys("data-new-0", "key", "")
	s.awaitRewrapped("no volume key depends on the key service")
	require.Equal(t, p.UID, s.waitForLoad(load).UID)
	s.requireCommits(p, load.stop())
	s.requireSameReplicas("data-db-0")
}

// TestRecoveryKeyRotation replaces the recovery key of a volume that is in use. Afterward, the bucket
// must hold the volume's key only for the new recovery key.
func TestRecoveryKeyRotation(t *testing.T) {
	parallel(t)
	b, s := newBackup(t), newSpace(t)
	s.backedClass(b, "")
	s.applyBacked(database(1), s.name, "")
	p := s.ready("db-0")
	s.mustRemora("snapshot", "create", "monday", "-l", "app=db")
	s.snapshotIn("monday", v1alpha1.SnapshotStored)
	keyFile := filepath.Join(t.TempDir(), "next.key")
	public, err := exec.Command(filepath.Join(s.k.root, "bin", "remora"), "key", "new", keyFile).Output()
	require.NoError(t, err)
	next, err := recoverykey.ParsePublic(strings.TrimSpace(string(public)))
	require.NoError(t, err)
	require.NoError(t, s.patchClass(fmt.Sprintf(`{"bucket":{"recoveryKey":%q,"retiredKey":%q}}`, strings.TrimSpace(string(public)), b.public)))
	onlyNext := func() bool {
		keys, _ := filepath.Glob(filepath.Join(b.dir, "objects/volumes/tenant", s.name, "v/*/key/*")) // the pattern is valid
		return len(keys) == 1 && filepath.Base(keys[0]) == next.ID()
	}
	s.until("the rotation", onlyNext)
	s.mustRemora("snapshot", "create", "tuesday", "-l", "app=db")
	s.snapshotIn("tuesday", v1alpha1.SnapshotStored)
	require.True(t, onlyNext())
	s.waitForWrites(p)
}
