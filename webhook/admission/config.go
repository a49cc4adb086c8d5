package admission

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"k8s.io/client-go/rest"

	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook"
)

// Config configures the admission server.
type Config struct {
	// Mode and Inject have the same meaning as for `remora inject`.
	Mode   webhook.Mode
	Inject webhook.Config
	// User selects the user that sidecars run as, and determines Inject.PlatformUser. Empty means
	// UserAuto.
	User string
	// SELinuxLevels gives the pods with claims the SELinux level of their namespace, unless they have one.
	SELinuxLevels bool

	// Listen is the address of the admission server. Listener is used instead if it is not nil.
	Listen   string
	Listener net.Listener
	// Health and Metrics are the plain HTTP addresses for /healthz and /readyz, and for /metrics.
	// They may be the same. An empty address disables the endpoints.
	Health, Metrics string
	// Drain is how long the server keeps serving after shutdown is requested, because the API
	// server notices the removal of an endpoint only after a delay.
	Drain time.Duration

	// TLSDir contains tls.crt and tls.key, which are reloaded when they change. If it is empty,
	// SelfSigned is used.
	TLSDir string
	// Reload is the interval for polling TLSDir in case the file system does not report changes.
	// Zero means 5 s.
	Reload time.Duration
	// SelfSigned makes the server manage its own certificate and publish its CA in the webhook
	// configurations.
	SelfSigned SelfSigned

	// Kubernetes is the client configuration for the API server.
	Kubernetes *rest.Config
	// Telemetry configures span export. Run sets its Logger and a default Service.
	Telemetry telemetry.Config
	Logger    *slog.Logger
}

// The values of Config.User.
const (
	UserAuto     = "auto"     // UserPlatform on OpenShift, otherwise UserFixed
	UserFixed    = "fixed"    // UID 65534
	UserPlatform = "platform" // the UID that the cluster assigns
)

// SelfSigned configures a self-signed serving certificate, for clusters without cert-manager. It is
// enabled if Namespace is not empty.
type SelfSigned struct {
	// Namespace and Service form the DNS name that the API server connects to. Secret names the
	// Secret in Namespace that stores the certificate.
	Namespace, Service, Secret string
	// Configuration is the name of the mutating and the validating webhook configuration, which
	// receive the CA bundle.
	Configuration string
	// Every is the interval for reconciling the Secret and the configurations. Zero means 30 s.
	Every time.Duration
	// Now is the clock for certificate validity. If it is nil, time.Now is used.
	Now func() time.Time
}

func (c Config) validate() error {
	switch {
	case c.Kubernetes == nil:
		return errors.New("webhook: no API server is configured")
	case c.TLSDir == "" && c.SelfSigned.Namespace == "":
		return errors.New("webhook: no certificate; pass --tls-dir=DIR (with tls.crt and tls.key), or --self-signed")
	case c.TLSDir != "" && c.SelfSigned.Namespace != "":
		return errors.New("webhook: --tls-dir and --self-signed are mutually exclusive; remove one of them")
	case c.Mode == webhook.Dev:
		return fmt.Errorf("webhook: mode %s is for machines without Kubernetes; pass --mode=%s", c.Mode, webhook.Node)
	}
	if !slices.Contains([]string{"", UserAuto, UserFixed, UserPlatform}, c.User) {
		return fmt.Errorf("webhook: invalid --sidecar-user %q; allowed: %s, %s, %s", c.User, UserAuto, UserFixed, UserPlatform)
	}
	if err := errors.Join(webhook.CheckRoot(c.Inject.Root), webhook.CheckKubeletDir(c.Inject.KubeletDir)); err != nil {
		return fmt.Errorf("webhook: %w", err)
	}
	return nil
}
