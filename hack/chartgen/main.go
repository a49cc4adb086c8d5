// Command chartgen renders the plain manifests from the Helm chart, so that each object is
// maintained in only one place. In the other direction, it copies the generated CRDs into the chart
// and into values.schema.json. `go generate ./...` runs it.
//
// Templates that it renders may use lookup and the functions of Sprig, but not Helm's others.
package main

//go:generate go -C ../.. run ./hack/chartgen

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"text/template"

	"github.com/Masterminds/sprig/v3"
	"sigs.k8s.io/yaml"
)

const chartDir = "manifests/chart/"

// output is the file below manifests/ that a template is rendered to, and the values that select
// its objects. The base has no certificate, because the overlays add one.
type output struct{ file, mode, certificate string }

func outputOf(name string) (_ output, rendered bool) {
	switch name {
	case "checks.yaml", "classes.yaml", "localbucket.yaml", "opt-in.yaml": // these apply only to values that a user sets
		return output{}, false
	case "monitoring.yaml": // copyMonitoring writes it
		return output{}, false
	case "certificate.yaml":
		return output{"overlays/cert-manager/certificate.yaml", "node", "cert-manager"}, true
	case "rbac-self-signed.yaml":
		return output{"overlays/self-signed/rbac.yaml", "node", "self-signed"}, true
	case "rbac-privileged.yaml":
		return output{"components/privileged/rbac.yaml", "privileged", ""}, true
	case "networkpolicies.yaml":
		return output{"components/network-policies/" + name, "node", ""}, true
	case "webhook.yaml", "webhooks.yaml":
		return output{"base/injector/" + name, "node", ""}, true
	}
	return output{"base/" + name, "node", ""}, true
}

func main() {
	templates, _ := filepath.Glob(chartDir + "templates/*.yaml") // fails only for a bad pattern
	err := errors.Join(copyCRDs(), copyMonitoring())
	for _, path := range templates {
		if to, rendered := outputOf(filepath.Base(path)); rendered {
			err = errors.Join(err, renderFile(path, to))
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "chartgen:", err)
		os.Exit(1)
	}
}

func renderFile(path string, to output) error {
	var values node
	defaults, err := os.ReadFile(chartDir + "values.yaml")
	if err = cmp.Or(err, yaml.Unmarshal(defaults, &values)); err != nil {
		return err
	}
	values["mode"], values["certificate"], values["networkPolicies"] = to.mode, to.certificate, true
	parsed, err := template.New(filepath.Base(path)).Option("missingkey=error").Funcs(sprig.TxtFuncMap()).
		Funcs(template.FuncMap{"lookup": lookupNothing}).ParseFiles(path, chartDir+"templates/_helpers.tpl")
	if err != nil {
		return err
	}
	var out bytes.Buffer
	if err := parsed.Execute(&out, node{"Values": values, "Release": node{"Namespace": "remora-system"}}); err != nil {
		return err
	}
	text := fmt.Appendf(nil, "# Generated from %s by go generate; change that file.\n%s\n", path, bytes.TrimSpace(out.Bytes()))
	return os.WriteFile(filepath.Join("manifests", to.file), text, 0o644)
}

func copyCRDs() error {
	all := []byte("# Generated from api/v1alpha1 by go generate; change the Go types.\n")
	files, _ := filepath.Glob("manifests/base/crd-*.yaml")
	for _, file := range files {
		crd, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		all = append(all, crd...) // each starts with a document separator
	}
	allowed, err := schema()
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(chartDir+"crds/remora.yaml", all, 0o644), os.WriteFile(schemaFile, []byte(allowed), 0o644))
}

// lookupNothing is Helm's lookup without a cluster.
func lookupNothing(_, _, _, _ string) map[string]string { return nil }
