// Command chartgen generates the Helm chart from the kustomize output of manifests/overlays, so
// that each object is maintained in only one place:
//
//	go run ./hack/chartgen -kubectl kubectl         # write the generated files
//	go run ./hack/chartgen -kubectl kubectl -check  # fail if they are out of date
//
// It generates crds/remora.yaml, templates/remora.yaml and the classes property of
// values.schema.json. It runs `kubectl kustomize`, which needs no cluster. The chart must be
// installed in a namespace labeled pod-security.kubernetes.io/enforce=privileged.
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

func main() {
	kubectl := flag.String("kubectl", "kubectl", "path of the kubectl binary")
	check := flag.Bool("check", false, "fail if the generated files are out of date, instead of writing them")
	flag.Parse()
	if err := run(*kubectl, *check); err != nil {
		fmt.Fprintln(os.Stderr, "chartgen:", err)
		os.Exit(1)
	}
}

func run(kubectl string, check bool) error {
	build := func(overlay string) (string, error) {
		var stderr bytes.Buffer
		cmd := exec.Command(kubectl, "kustomize", filepath.Join("manifests", "overlays", overlay))
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			return "", fmt.Errorf("kustomize %s: %w: %s", overlay, err, stderr.Bytes())
		}
		return string(out), nil
	}
	selfSignedYAML, err := build("self-signed")
	if err != nil {
		return err
	}
	certManagerYAML, err := build("cert-manager")
	if err != nil {
		return err
	}
	privileged, err := build("privileged")
	if err != nil {
		return err
	}
	modes, err := compareModes(selfSignedYAML, privileged)
	if err != nil {
		return err
	}
	crds, templates := chart(selfSignedYAML, certManagerYAML, modes)
	if templates, err = values(templates); err != nil {
		return err
	}
	allowed, err := schema()
	if err != nil {
		return err
	}
	return errors.Join(file(schemaFile, allowed, check), file("manifests/chart/crds/remora.yaml", crds, check), file("manifests/chart/templates/remora.yaml", templates, check))
}

func file(name, want string, check bool) error {
	have, err := os.ReadFile(name)
	if err == nil && string(have) == want {
		return nil
	}
	if check {
		return fmt.Errorf("%s is out of date with manifests/overlays; run go run ./hack/chartgen", name)
	}
	return os.WriteFile(name, []byte(want), 0o644)
}

// modes holds the objects that exist in only one of node mode and privileged mode. The keys of
// nodeOnly are object IDs.
type modes struct {
	nodeOnly       map[string]bool
	privilegedOnly []object
}

// compareModes finds the objects that exist in only one mode. It returns an error if a common
// object differs in more than the webhook's --mode flag, because the chart cannot express that.
func compareModes(node, privileged string) (modes, error) {
	m := modes{nodeOnly: map[string]bool{}}
	a, b := objects(node), objects(privileged)
	for _, o := range a {
		other := slices.IndexFunc(b, func(x object) bool { return x.id == o.id })
		if other < 0 {
			m.nodeOnly[o.id] = true
		} else if strings.Replace(o.text, "--mode=node", "--mode=privileged", 1) != b[other].text {
			return m, fmt.Errorf("%s differs between the overlays self-signed and privileged in more than --mode", o.id)
		}
	}
	for _, o := range b {
		if !slices.ContainsFunc(a, func(x object) bool { return x.id == o.id }) {
			m.privilegedOnly = append(m.privilegedOnly, o)
		}
	}
	return m, nil
}

// Template conditions on the chart value "certificate". The webhook either generates its
// certificate, or mounts a Secret created by cert-manager or by the administrator.
const (
	selfSigned  = `eq .Values.certificate "self-signed"`
	mounted     = `ne .Values.certificate "self-signed"`
	certManager = `eq .Values.certificate "cert-manager"`
)

// when wraps lines in a template "if" with the given condition.
func when(condition, lines string) string {
	return "{{- if " + condition + " }}\n" + lines + "{{- end }}\n"
}

// withSecret wraps lines that only the cert-manager overlay has. Lines that refer to cert-manager
// are rendered only with cert-manager, and other lines whenever a Secret is mounted.
func withSecret(lines string) string {
	if strings.Contains(lines, "cert-manager.io/") {
		return when(certManager, lines)
	}
	return when(mounted, lines)
}

// chart returns the CRDs, which Helm installs first and without templating, and the templates of
// all other objects. It omits the Namespace, which Helm manages.
func chart(selfSignedYAML, certManagerYAML string, m modes) (crds, templates string) {
	a, b := objects(selfSignedYAML), objects(certManagerYAML)
	var c, t strings.Builder
	for _, o := range m.privilegedOnly {
		t.WriteString(when(`eq .Values.mode "privileged"`, "---\n"+o.text))
	}
	for _, o := range a {
		other := slices.IndexFunc(b, func(x object) bool { return x.id == o.id })
		switch {
		case strings.HasPrefix(o.id, "Namespace "):
		case strings.HasPrefix(o.id, "CustomResourceDefinition "):
			c.WriteString("---\n" + o.text)
		case m.nodeOnly[o.id]:
			t.WriteString(when(`eq .Values.mode "node"`, "---\n"+o.text))
		case other < 0:
			t.WriteString(when(selfSigned, "---\n"+o.text))
		default:
			t.WriteString("---\n" + merge(strings.SplitAfter(o.text, "\n"), strings.SplitAfter(b[other].text, "\n")))
		}
	}
	for _, o := range b {
		if !slices.ContainsFunc(a, func(x object) bool { return x.id == o.id }) {
			t.WriteString(withSecret("---\n" + o.text))
		}
	}
	const note = "# Generated by hack/chartgen from manifests/overlays; change those.\n"
	return note + c.String(), note + t.String()
}

// merge combines the lines of an object from the self-signed overlay (a) and the cert-manager
// overlay (b). It writes common lines once, and wraps the others in their overlay's condition.
func merge(a, b []string) string {
	// common[i][j] is the length of the longest common subsequence of a[i:] and b[j:].
	common := make([][]int, len(a)+1)
	for i := range common {
		common[i] = make([]int, len(b)+1)
	}
	for i := len(a) - 1; i >= 0; i-- {
		for j := len(b) - 1; j >= 0; j-- {
			if a[i] == b[j] {
				common[i][j] = common[i+1][j+1] + 1
			} else {
				common[i][j] = max(common[i+1][j], common[i][j+1])
			}
		}
	}
	var out strings.Builder
	for i, j := 0, 0; i < len(a) || j < len(b); {
		if i < len(a) && j < len(b) && a[i] == b[j] {
			out.WriteString(a[i])
			i, j = i+1, j+1
			continue
		}
		fromA, fromB := i, j
		for i < len(a) && common[i+1][j] == common[i][j] {
			i++
		}
		for j < len(b) && common[i][j+1] == common[i][j] {
			j++
		}
		if i > fromA {
			out.WriteString(when(selfSigned, strings.Join(a[fromA:i], "")))
		}
		if j > fromB {
			out.WriteString(withSecret(strings.Join(b[fromB:j], "")))
		}
	}
	return out.String()
}

// object is one YAML document. The id has the form "Kind namespace/name", and the text ends with a
// newline.
type object struct{ id, text string }

func objects(stream string) (all []object) {
	kind, name := regexp.MustCompile(`(?m)^kind: (\S+)$`), regexp.MustCompile(`(?m)^  name: (\S+)$`)
	namespace := regexp.MustCompile(`(?m)^  namespace: (\S+)$`)
	first := func(m []string) string {
		if len(m) < 2 {
			return ""
		}
		return m[1]
	}
	for text := range strings.SplitSeq(stream, "\n---\n") {
		text = strings.TrimRight(text, "\n") + "\n"
		id := first(kind.FindStringSubmatch(text)) + " " + first(namespace.FindStringSubmatch(text)) + "/" + first(name.FindStringSubmatch(text))
		all = append(all, object{id, text})
	}
	return all
}
