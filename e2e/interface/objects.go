package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"
)

// schema is the OpenAPI schema of a field in a CustomResourceDefinition.
type schema struct {
	Type       string            `yaml:"type"`
	IntOrText  bool              `yaml:"x-kubernetes-int-or-string"`
	Enum       []string          `yaml:"enum"`
	Default    any               `yaml:"default"`
	Properties map[string]schema `yaml:"properties"`
	Items      *schema           `yaml:"items"`
	Additional any               `yaml:"additionalProperties"`
}

// objects lists the fields of the custom resources and their allowed values.
func objects(dir string, l list) error {
	files, err := filepath.Glob(filepath.Join(dir, "manifests", "base", "crd-*.yaml"))
	if err != nil || len(files) == 0 {
		return fmt.Errorf("manifests/base has no crd-*.yaml: %w", os.ErrNotExist)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		var crd struct {
			Spec struct {
				Group, Scope string
				Names        struct{ Plural, Kind string }
				Versions     []struct {
					Name    string
					Served  bool
					Columns []struct{ Name string } `yaml:"additionalPrinterColumns"`
					Schema  struct {
						Root schema `yaml:"openAPIV3Schema"`
					}
				}
			}
		}
		if err := yaml.Unmarshal(b, &crd); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		for _, v := range crd.Spec.Versions {
			if v.Served {
				name := "object " + crd.Spec.Group + "/" + v.Name + " " + crd.Spec.Names.Kind
				l[name] = crd.Spec.Names.Plural + ", " + crd.Spec.Scope
				v.Schema.Root.list(name+" ", l)
				for _, c := range v.Columns {
					l["column "+crd.Spec.Names.Kind+" "+c.Name] = "printed"
				}
			}
		}
	}
	return nil
}

func (s schema) list(path string, l list) {
	if !strings.HasSuffix(path, " ") {
		meaning := s.Type
		if s.IntOrText {
			meaning = "integer or string"
		}
		if s.Default != nil {
			meaning += fmt.Sprintf(", default %v", s.Default)
		}
		l[path] = meaning
	}
	for _, value := range s.Enum {
		l[path+" "+value] = "taken"
	}
	for name, p := range s.Properties {
		p.list(path+"."+name, l)
	}
	if s.Items != nil {
		s.Items.list(path+"[]", l)
	}
}
