package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// crd has the parts of a CustomResourceDefinition that the reference shows.
type crd struct {
	Spec struct {
		Names    struct{ Kind string }
		Versions []struct {
			Schema struct {
				Root schema `yaml:"openAPIV3Schema"`
			}
		}
	}
}

type schema struct {
	Type, Format, Description string
	Enum                      []string
	Required                  []string
	Properties                map[string]schema
	Items                     *schema
	Values                    *schema `yaml:"additionalProperties"`
}

// fieldTables renders the spec and the status of a kind, from a stream of CRDs.
func fieldTables(crds []byte, kind string) (string, error) {
	for documents := yaml.NewDecoder(bytes.NewReader(crds)); ; {
		var c crd
		if err := documents.Decode(&c); errors.Is(err, io.EOF) {
			return "", fmt.Errorf("no CRD has the kind %q", kind)
		} else if err != nil {
			return "", fmt.Errorf("parse the CRDs: %w", err)
		} else if c.Spec.Names.Kind != kind || len(c.Spec.Versions) == 0 {
			continue
		}
		var tables []string
		for _, part := range []string{"spec", "status"} {
			if rows := c.Spec.Versions[0].Schema.Root.Properties[part].rows(part); len(rows) > 0 {
				tables = append(tables, "| field | type | description |\n|---|---|---|\n"+strings.Join(rows, "\n"))
			}
		}
		return strings.Join(tables, "\n\n"), nil
	}
}

// rows returns a row for each field below path. It omits the fields of Kubernetes' own types.
func (s schema) rows(path string) (rows []string) {
	if s.Items != nil {
		return s.Items.rows(path + "[]")
	}
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		field := s.Properties[name]
		text := strings.NewReplacer("|", `\|`, "<", "&lt;").Replace(strings.Join(strings.Fields(field.Description), " "))
		if len(field.Enum) > 0 {
			text += " One of `" + strings.Join(slices.DeleteFunc(field.Enum, func(v string) bool { return v == "" }), "`, `") + "`."
		}
		if strings.HasPrefix(path, "spec") && slices.Contains(s.Required, name) {
			text += " Required."
		}
		rows = append(rows, fmt.Sprintf("| `%s.%s` | %s | %s |", path, name, field.typeName(), strings.TrimSpace(text)))
		if !slices.Contains([]string{"conditions", "selector", "resources"}, name) {
			rows = append(rows, field.rows(path+"."+name)...)
		}
	}
	return rows
}

func (s schema) typeName() string {
	switch {
	case s.Items != nil:
		return "list of " + s.Items.typeName()
	case s.Values != nil:
		return "map of " + s.Values.typeName()
	case s.Format == "date-time":
		return "time"
	case s.Type == "":
		return "integer or string"
	}
	return s.Type
}
