//go:build kube

package kube

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
)

// TestCertManager replaces the self-signed overlay with the cert-manager overlay. cert-manager must
// issue the webhook certificate and inject its CA. The test then renews the certificate and
// restarts the webhook during continuous pod admissions, none of which may fail.
func TestCertManager(t *testing.T) {
	if *installed || *offline {
		t.Skip("reinstalls the webhook, which -installed and -offline do not allow")
	}
	s := newSpace(t)
	system := &space{t: t, k: s.k, name: "remora-system"}
	s.k.startCertManager(t)
	t.Cleanup(func() { system.switchOverlay("self-signed") })
	system.switchOverlay("cert-manager")
	system.kubectl("wait", "--for=condition=Ready", "certificate/remora-webhook", "--timeout=240s")

	caCert, err := base64.StdEncoding.DecodeString(system.kubectl("get", "secret", "remora-webhook-tls", "-o", `jsonpath={.data.ca\.crt}`))
	require.NoError(t, err)
	require.NotEmpty(t, caCert)
	for _, kind := range []string{"mutatingwebhookconfiguration", "validatingwebhookconfiguration"} {
		s.until("the CA in every webhook of the "+kind, func() bool {
			out := system.kubectl("get", kind, "remora", "-o", `jsonpath={range .webhooks[*]}{.clientConfig.caBundle}{"\n"}{end}`)
			return len(strings.Fields(out)) > 1 && !slices.ContainsFunc(strings.Fields(out), func(bundle string) bool {
				have, err := base64.StdEncoding.DecodeString(bundle)
				return err != nil || !bytes.Contains(have, caCert) // previous CAs remain in the bundle
			})
		})
	}
	s.until("an admission", func() bool { return s.tryApply(barePod("p", annotated("data"), "", writerContainer("data"))) == nil })
	require.NotEmpty(t, s.ready("p").Spec.InitContainers)

	admitted, stop := s.admitContinuously()
	before := system.serials()
	require.Len(t, before, 2)
	system.renew("remora-webhook")
	s.until("the new certificate at both servers", func() bool {
		now := system.serials()
		return len(now) == 2 && !slices.ContainsFunc(now, func(n string) bool { return slices.Contains(before, n) }) && now[0] == now[1]
	})
	renewed := admitted()
	s.until("admissions afterwards", func() bool { return admitted() > renewed+50 })
	// Also test servers that start with the renewed certificate.
	system.kubectl("rollout", "restart", "deployment/remora-webhook")
	system.kubectl("rollout", "status", "deployment/remora-webhook", "--timeout=240s")
	rolled := admitted()
	s.until("admissions afterwards", func() bool { return admitted() > rolled+50 })
	t.Logf("%d pods were admitted while the certificate was renewed, %d until the rollout was over; none was refused", renewed, rolled)
	stop()
}

// switchOverlay replaces the installed overlay. It deletes the webhook first, because servers of
// different overlays may not trust each other's certificates.
func (s *space) switchOverlay(overlay string) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	kubectl := func(args ...string) {
		_, err := s.k.run(ctx, "", append([]string{"-n", s.name}, args...)...)
		require.NoError(s.t, err)
	}
	if overlay == "self-signed" { // otherwise cert-manager would recreate its Secret
		kubectl("delete", "certificates.cert-manager.io,issuers.cert-manager.io", "--all", "--timeout=240s")
	}
	kubectl("delete", "deployment", "remora-webhook", "--cascade=foreground", "--timeout=240s")
	kubectl("delete", "secret", "remora-webhook-tls", "--ignore-not-found")
	require.NoError(s.t, s.k.install(ctx, overlay))
}

// startCertManager installs cert-manager's CRDs and runs its controllers for the duration of the
// test, unless an external cluster already has them.
func (k *kube) startCertManager(t *testing.T) {
	if _, err := k.run(t.Context(), "", "get", "crd", "certificates.cert-manager.io"); err == nil && !k.own {
		t.Log("cert-manager is already installed")
		return
	}
	program, crds, err := binaries.CertManager(t.Context(), os.Stderr)
	require.NoError(t, err)
	apply := []string{"apply", "--server-side", "--force-conflicts"}
	for _, name := range []string{"certificates", "certificaterequests", "issuers", "clusterissuers"} {
		apply = append(apply, "-f", filepath.Join(crds, "cert-manager.io_"+name+".yaml"))
	}
	_, err = k.run(t.Context(), "", apply...)
	require.NoError(t, err)
	_, err = k.run(t.Context(), "", "wait", "--for=condition=Established", "crd/certificates.cert-manager.io", "crd/issuers.cert-manager.io",
		"crd/certificaterequests.cert-manager.io", "crd/clusterissuers.cert-manager.io", "--timeout=240s")
	require.NoError(t, err)
	log, err := os.Create(filepath.Join(k.root, "bin", "certmanager.log"))
	require.NoError(t, err)
	cmd := exec.Command(program, k.config)
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt)
		_ = cmd.Wait()
		_ = log.Close()
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		defer cancel()
		_, _ = k.run(ctx, "", "delete", "crd", "--ignore-not-found", "certificates.cert-manager.io", "certificaterequests.cert-manager.io", "issuers.cert-manager.io", "clusterissuers.cert-manager.io")
		if t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Log("cert-manager:\n", tail(string(text), 30))
		}
	})
}

// admitContinuously requests 20 dry-run pod admissions per second until stop is called. The stop
// function fails the test if any admission failed.
func (s *space) admitContinuously() (admitted func() int64, stop func()) {
	proxy := s.proxy()
	ctx, cancel := context.WithCancel(s.t.Context())
	done := make(chan error, 1)
	var n atomic.Int64
	go func() {
		tick := time.NewTicker(time.Second / 20)
		defer tick.Stop()
		for i := 1; ; i++ {
			select {
			case <-ctx.Done():
				done <- nil
				return
			case <-tick.C:
			}
			if err := s.admit(proxy, i); err != nil {
				done <- fmt.Errorf("after %d admissions: %w", n.Load(), err)
				return
			}
			n.Add(1)
		}
	}()
	return n.Load, func() {
		s.t.Helper()
		cancel()
		require.NoError(s.t, <-done)
	}
}

// renew makes cert-manager reissue a certificate immediately, like `cmctl renew`.
func (s *space) renew(certificate string) {
	s.t.Helper()
	condition := fmt.Sprintf(`[{"op":"add","path":"/status/conditions/-","value":{"type":"Issuing","status":"True","reason":"ManuallyTriggered","message":"a test","lastTransitionTime":%q}}]`,
		time.Now().UTC().Format(time.RFC3339))
	s.kubectl("patch", "certificate", certificate, "--subresource=status", "--type=json", "-p", condition)
}

// serials returns the serial numbers of the certificates that the webhook servers currently
// present.
func (s *space) serials() (all []string) {
	s.t.Helper()
	out := s.kubectl("get", "pods", "-l", "app.kubernetes.io/name=remora-webhook", "--field-selector=status.phase=Running", "-o", "jsonpath={.items[*].metadata.name}")
	for pod := range strings.FieldsSeq(out) {
		serial, err := s.serial(pod)
		if err != nil {
			s.t.Log("certificate of", pod, err)
			continue
		}
		all = append(all, serial)
	}
	return all
}

func (s *space) serial(pod string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.k.kubectl, "-n", s.name, "port-forward", "pod/"+pod, ":9443")
	cmd.Env = append(os.Environ(), "KUBECONFIG="+s.k.config)
	out, err := cmd.StdoutPipe()
	if err != nil {
		return "", err
	}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	defer func() { cancel(); _ = cmd.Wait() }()
	r := bufio.NewReader(out)
	line, err := r.ReadString('\n')
	if err != nil {
		return "", err
	}
	go func() { _, _ = io.Copy(io.Discard, r) }()
	// Skip verification, because only the serial number matters here. Every admission already
	// verifies the host name.
	d := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}
	conn, err := d.DialContext(ctx, "tcp", regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(line))
	if err != nil {
		return "", err
	}
	defer conn.Close()
	return conn.(*tls.Conn).ConnectionState().PeerCertificates[0].SerialNumber.String(), nil
}
