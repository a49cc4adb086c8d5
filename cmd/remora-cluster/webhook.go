package main

import (
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/go-logr/logr"
	"github.com/spf13/cobra"
	"k8s.io/client-go/rest"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/remora-storage/remora/cmd/internal/logflags"
	"github.com/remora-storage/remora/internal/kubeconfig"
	program "github.com/remora-storage/remora/internal/version"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/admission"
)

// webhookCommand returns the command that the Deployment remora-webhook runs.
func webhookCommand() *cobra.Command {
	var (
		cfg                  admission.Config
		mode, kubeconfigPath string
		otlp                 string
		selfSigned, inherit  bool
	)
	own := admission.SelfSigned{}
	var logging logflags.Flags
	c := &cobra.Command{
		Use:   "webhook",
		Short: "Run the admission webhook, which injects sidecars into pods",
		Long: `Run the admission webhook (docs/reference/components.md#webhook). The Deployment remora-webhook runs this command.

In namespaces labeled remora.dev/injection=enabled, the webhook adds the sidecar to new pods that
have annotated volumes or, in node mode, claims of Remora's StorageClasses. It rejects pods and
workloads with invalid annotations, and reports all errors at once.

The TLS certificate is read from --tls-dir and reloaded when it changes. With --self-signed, the
webhook generates its own.

Paths: ` + strings.Join([]string{admission.PathMesh, admission.PathMutatePods, admission.PathValidatePods,
			admission.PathMutateWorkloads, admission.PathValidateWorkloads}, ", "),
		Example: "  remora webhook --tls-dir=/tls --image=registry.example.com/remora:1.0\n  remora webhook --self-signed --namespace=remora-system --kubeconfig ~/.kube/config",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			logger, err := logging.Logger()
			if err != nil {
				return err
			}
			cfg.Logger, cfg.Inject.LogLevel = logger, logging.Level()
			ctrllog.SetLogger(logr.FromSlogHandler(cfg.Logger.Handler()))
			if cfg.Mode, err = webhook.ParseMode(mode); err != nil {
				return fmt.Errorf("--mode: %w", err)
			}
			if cfg.Inject.OTLPVariables, err = telemetry.ForPods(cfg.Inject.OTLPEndpoint, cfg.Inject.OTLPVariables); err != nil {
				return fmt.Errorf("--otlp-endpoint, --otlp-variable: %w", err)
			}
			if inherit {
				variables, err := telemetry.InheritedByPods(os.Getenv, cfg.Inject.OTLPVariables)
				if err != nil {
					cfg.Logger.Warn("some OpenTelemetry variables are not passed to sidecars", "err", err)
				}
				cfg.Inject.OTLPVariables = append(cfg.Inject.OTLPVariables, variables...)
			}
			if cfg.Telemetry, err = ownTelemetry(cfg.Logger, otlp); err != nil {
				return err
			}
			if cfg.Kubernetes, err = restConfig(kubeconfigPath); err != nil {
				return err
			}
			if selfSigned {
				cfg.SelfSigned = own
			}
			return admission.Run(cmd.Context(), cfg)
		},
	}
	f := c.Flags()
	f.StringVar(&mode, "mode", string(webhook.Node), "component that creates the mounts: "+string(webhook.Node)+
		" (the node plugin) or "+string(webhook.Privileged)+" (each sidecar, in namespaces labeled "+
		webhook.LabelPrivileged+"="+webhook.PrivilegedAllowed+"; see docs/operate/privileged.md)")
	f.StringVar(&cfg.Inject.Root, "root", webhook.DefaultRoot,
		"in privileged mode, the directory on each node that holds the disk directories")
	f.StringVar(&cfg.Inject.KubeletDir, "kubelet-dir", "", "in privileged mode, the kubelet's root directory; lets containers "+
		"restart after their sidecar's container was killed (default: the pod must be deleted)")
	f.StringVar(&cfg.Inject.Image, "image", program.Read().Image(webhook.DefaultImage), "sidecar image")
	f.StringArrayVar(&cfg.Inject.ImagePullSecrets, "image-pull-secret", nil,
		"`NAME` of a Secret for pulling the sidecar image, which must exist in each namespace with volumes (repeatable)")
	f.StringArrayVar(&cfg.Inject.AllowedImages, "allow-image", nil,
		"additional `IMAGE` that a running pod's sidecar may be changed to; a trailing * matches a prefix (repeatable)")
	f.StringVar(&cfg.User, "sidecar-user", admission.UserAuto, "user that sidecars run as: "+admission.UserFixed+
		" (UID 65534), "+admission.UserPlatform+" (the UID that the cluster assigns) or "+admission.UserAuto+
		" ("+admission.UserPlatform+" on OpenShift, which rejects other UIDs)")
	f.BoolVar(&cfg.SELinuxLevels, "selinux-levels", false, "give pods with claims one SELinux level per namespace unless they "+
		"set their own, so that they can share a claim where the container runtime enforces SELinux")
	f.StringVar(&cfg.Inject.OTLPEndpoint, "otlp-endpoint", "", "URL to which sidecars send traces (default: none are sent)")
	f.StringArrayVar(&cfg.Inject.OTLPVariables, "otlp-variable", nil, "OpenTelemetry variable `NAME=VALUE` for "+
		"sidecars, such as OTEL_EXPORTER_OTLP_HEADERS=x-tenant=1 (repeatable; certificate files are read by the "+
		"webhook; see docs/operate/tracing.md)")
	f.BoolVar(&inherit, "otlp-inherit", false, "pass the webhook's own OTEL_* variables, except the trace endpoint, "+
		"to sidecars; unlike with --otlp-variable, invalid values are logged and ignored")
	f.StringVar(&cfg.Inject.Revision, "revision", "",
		"revision name of this injector if there are several, such as a canary; see docs/reference/components.md#webhook")
	f.StringVar(&cfg.Listen, "listen", ":9443", "address of the admission server (TLS)")
	f.StringVar(&cfg.TLSDir, "tls-dir", "", "directory that contains tls.crt and tls.key, such as a cert-manager Secret")
	f.BoolVar(&selfSigned, "self-signed", false,
		"generate a certificate, store it in a Secret, and write its CA into the webhook configurations")
	f.StringVar(&own.Namespace, "namespace", fallback(os.Getenv("POD_NAMESPACE"), "remora-system"), "namespace of the Service and of the Secret, for --self-signed")
	f.StringVar(&own.Service, "service", "remora-webhook", "Service that the API server calls, for --self-signed")
	f.StringVar(&own.Secret, "secret", "remora-webhook-tls", "Secret that stores the certificate, for --self-signed")
	f.StringVar(&own.Configuration, "configuration", "remora",
		"name of the mutating and validating webhook configurations, for --self-signed")
	f.StringVar(&cfg.Health, "health", ":8081", "address of /healthz and /readyz (plain HTTP; empty disables it)")
	f.StringVar(&cfg.Metrics, "metrics", ":8080", "address of /metrics (plain HTTP; empty disables it)")
	f.StringVar(&otlp, "otlp", "", "URL to which the webhook sends its own traces: http://HOST:4318 or "+
		"grpc://HOST:4317 (default: from OTEL_EXPORTER_OTLP_ENDPOINT and related variables)")
	f.DurationVar(&cfg.Drain, "drain", 5*time.Second,
		"how long to keep serving after SIGTERM, so that the API server can stop sending requests")
	f.StringVar(&kubeconfigPath, "kubeconfig", "", "kubeconfig `FILE` (default: $KUBECONFIG, or the pod's service account)")
	logging.Add(c, telemetry.LogText)
	return c
}

// ownTelemetry configures the export of the webhook's own spans. A non-empty endpoint takes
// precedence over the environment.
func ownTelemetry(log *slog.Logger, endpoint string) (telemetry.Config, error) {
	if err := telemetry.CheckEndpoint(endpoint); err != nil {
		return telemetry.Config{}, fmt.Errorf("--otlp: %w", err)
	}
	env, _ := telemetry.ForChild(os.Getenv, endpoint)
	others := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "OTEL_") })
	return telemetry.ForComponent("remora-webhook", append(others, env...), program.Read().Labels(), log), nil
}

// restConfig loads the API server configuration from the kubeconfig file, from $KUBECONFIG or from
// the pod's service account, in that order.
func restConfig(kubeconfigPath string) (*rest.Config, error) {
	if kubeconfigPath == "" {
		kubeconfigPath = os.Getenv("KUBECONFIG")
	}
	if kubeconfigPath == "" && os.Getenv("KUBERNETES_SERVICE_HOST") == "" {
		return nil, fmt.Errorf("no API server is configured: --kubeconfig and $KUBECONFIG are not set, " +
			"and this process is not running in a pod; pass --kubeconfig=FILE")
	}
	return kubeconfig.Load(kubeconfigPath)
}

func fallback(text, otherwise string) string {
	if text == "" {
		return otherwise
	}
	return text
}
