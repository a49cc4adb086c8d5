package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"go.yaml.in/yaml/v3"
)

const schemaFile, classesFile = "manifests/chart/values.schema.json", "manifests/base/crd-volumeclasses.yaml"

// node is an object in a JSON schema.
type node = map[string]any

// schema returns the content of values.schema.json, with the schema of the "classes" value
// regenerated from the VolumeClass CRD. The rest of the file is maintained manually.
func schema() (string, error) {
	written, err := os.ReadFile(schemaFile)
	if err != nil {
		return "", err
	}
	var values struct {
		Schema               string          `json:"$schema"`
		Title                string          `json:"title"`
		Type                 string          `json:"type"`
		AdditionalProperties bool            `json:"additionalProperties"`
		Properties           map[string]node `json:"properties"`
	}
	if err := json.Unmarshal(written, &values); err != nil {
		return "", fmt.Errorf("%s: %w", schemaFile, err)
	}
	crdYAML, err := os.ReadFile(classesFile)
	if err != nil {
		return "", err
	}
	var crd struct {
		Spec struct {
			Versions []struct {
				Schema struct {
					OpenAPIV3Schema struct {
						Properties struct{ Spec node }
					} `yaml:"openAPIV3Schema"`
				}
			}
		}
	}
	if err := yaml.Unmarshal(crdYAML, &crd); err != nil {
		return "", fmt.Errorf("%s: %w", classesFile, err)
	}
	if len(crd.Spec.Versions) != 1 || len(crd.Spec.Versions[0].Schema.OpenAPIV3Schema.Properties.Spec) == 0 || values.Properties["classes"] == nil {
		return "", errors.New("cannot find the spec schema in the VolumeClass CRD, or the classes property in values.schema.json")
	}
	values.Properties["classes"]["additionalProperties"] = strictSchema(crd.Spec.Versions[0].Schema.OpenAPIV3Schema.Properties.Spec)
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	err = e.Encode(values)
	return out.String(), err
}

// strictSchema converts a Kubernetes OpenAPI schema to JSON Schema. The result rejects unknown
// properties, which the API server would silently drop.
func strictSchema(s node) node {
	if s["x-kubernetes-int-or-string"] == true {
		s["type"] = []string{"integer", "string"}
		delete(s, "x-kubernetes-int-or-string")
	}
	if properties, ok := s["properties"].(node); ok {
		for _, p := range properties {
			strictSchema(p.(node))
		}
		s["additionalProperties"] = false
	}
	return s
}
