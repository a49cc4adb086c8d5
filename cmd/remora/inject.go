package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/internal/version"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

func injectCommand() *cobra.Command {
	var (
		files []string
		mode  string
		cfg   webhook.Config
	)
	c := &cobra.Command{
		Use:   "inject -f FILE",
		Short: "Add the Remora sidecar to annotated pods in manifests",
		Long: `Read manifests (YAML or JSON, any number of documents), add the Remora sidecar, and write the result
to standard output.

The sidecar is added to every Pod, Deployment, StatefulSet, DaemonSet, Job, CronJob or other object
with a pod template whose pod has the annotation remora.dev/volumes. All other content is passed
through byte for byte. Injection is idempotent. If there are errors, all of them are reported and
nothing is written.`,
		Example: "  remora inject -f db.yaml | kubectl apply -f -\n  kustomize build . | remora inject -f -",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, err := webhook.ParseMode(mode)
			if err != nil {
				return fmt.Errorf("--mode: %w", err)
			}
			if err := errors.Join(webhook.CheckRoot(cfg.Root), webhook.CheckKubeletDir(cfg.KubeletDir)); err != nil {
				return err
			}
			if cfg.OTLPVariables, err = telemetry.ForPods(cfg.OTLPEndpoint, cfg.OTLPVariables); err != nil {
				return fmt.Errorf("--otlp-endpoint, --otlp-variable: %w", err)
			}
			return inject(files, webhook.Options{Mode: m, Config: cfg}, cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	f := c.Flags()
	f.StringArrayVarP(&files, "file", "f", nil, "manifest to read, or - for standard input (repeatable)")
	f.StringVar(&mode, "mode", string(webhook.Node), "how volumes are mounted: "+strings.Join(webhook.Modes(), ", "))
	f.StringVar(&cfg.Image, "image", version.Read().Image(webhook.DefaultImage), "sidecar image")
	f.StringVar(&cfg.Root, "root", webhook.DefaultRoot,
		"in privileged mode, the directory on each node that holds the disk directories; same as the webhook's --root")
	f.StringVar(&cfg.KubeletDir, "kubelet-dir", "",
		"in privileged mode, the kubelet's root directory; same as the webhook's --kubelet-dir")
	f.StringVar(&cfg.OTLPEndpoint, "otlp-endpoint", "", "URL to which sidecars send traces (default: none are sent)")
	f.StringArrayVar(&cfg.OTLPVariables, "otlp-variable", nil, "OpenTelemetry variable `NAME=VALUE` for sidecars, "+
		"such as OTEL_EXPORTER_OTLP_HEADERS=x-tenant=1 (repeatable; certificate files are read by this command; "+
		"see docs/operate/tracing.md)")
	f.StringVar(&cfg.Revision, "revision", "", "revision name of the injector; same as the webhook's --revision")
	return c
}

// inject writes the injected manifests to out. If there are problems, it writes one line per
// problem to report and nothing to out.
func inject(names []string, o webhook.Options, in io.Reader, out, report io.Writer) error {
	if len(names) == 0 {
		return errNoManifest
	}
	files, unread := readManifests(names, in)
	result, err := webhook.Inject(files, o)
	var problems webhook.Errors
	if err != nil && !errors.As(err, &problems) {
		return err
	}
	if n := len(unread) + len(problems); n > 0 {
		for _, err := range unread {
			fmt.Fprintln(report, err)
		}
		for _, line := range spec.Lines(problems) {
			fmt.Fprintln(report, line)
		}
		return fmt.Errorf("nothing was injected: %d %s", n, plural(n, "problem"))
	}
	for _, note := range result.Notes {
		fmt.Fprintln(report, "note:", note)
	}
	for _, w := range result.Workloads {
		for _, warning := range w.Warnings(o.Mode) {
			plain.Fprintf(report, "warning: %s/%s: %s\n", w.Kind, w.Name, warning)
		}
	}
	_, err = plain.Raw(out).Write(webhook.Join(result.Files)) // an escape would change a YAML value
	return err
}

var errNoManifest = errors.New("no manifest given; use -f FILE, or -f - for standard input")

// readManifests reads the named files. It returns the files that it could read and an error for
// each of the others.
func readManifests(names []string, in io.Reader) (files []webhook.File, errs []error) {
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			errs = append(errs, fmt.Errorf("%s: is given twice; fix: remove one -f %s", name, name))
			continue
		}
		f, err := readManifest(name, in)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w; allowed: a file that can be read, or - for standard input; fix: correct -f %s", name, err, name))
			continue
		}
		files = append(files, f)
	}
	return files, errs
}

func readManifest(name string, in io.Reader) (webhook.File, error) {
	f := webhook.File{Name: name}
	r := in
	if name == "-" {
		f.Name = "standard input"
	} else {
		file, err := os.Open(name)
		if err != nil {
			if pathErr, ok := errors.AsType[*os.PathError](err); ok {
				err = pathErr.Err
			}
			return f, err
		}
		defer file.Close()
		if info, err := file.Stat(); err == nil && info.IsDir() {
			return f, errors.New("is a directory")
		}
		r = file
	}
	var b bytes.Buffer
	_, err := io.Copy(&b, io.LimitReader(r, webhook.MaxFile+1))
	f.Data = b.Bytes()
	return f, err
}

func plural(n int, noun string) string {
	if n == 1 {
		return noun
	}
	return noun + "s"
}
