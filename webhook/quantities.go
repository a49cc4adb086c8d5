package webhook

import (
	"fmt"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/remora-storage/remora/internal/quantity"
	"github.com/remora-storage/remora/webhook/spec"
)

// toJSONFor is like toJSON, for a node that is about to be decoded into a Kubernetes type. It rejects the
// quantities that would hang the decoder.
func toJSONFor(into any, n *yaml.Node) ([]byte, error) {
	if err := checkQuantities(reflect.TypeOf(into), n); err != nil {
		return nil, err
	}
	return toJSON(n)
}

// checkQuantities parses the scalars below n that a decoder for t would take for quantities.
func checkQuantities(t reflect.Type, n *yaml.Node) error {
	switch {
	case t.Kind() == reflect.Pointer:
		return checkQuantities(t.Elem(), n)
	case t == reflect.TypeFor[resource.Quantity]() && n.Kind == yaml.ScalarNode && n.ShortTag() != "!!null":
		// YAML has other spellings of integers, such as 0x10, which toJSON converts.
		if _, err := quantity.Parse(strings.TrimSpace(n.Value)); err != nil && n.ShortTag() != "!!int" {
			return fmt.Errorf("%s: %w", spec.Quote(n.Value), err)
		}
	}
	for i, child := range n.Content {
		var key string
		var of reflect.Type
		switch {
		case t.Kind() == reflect.Slice || t.Kind() == reflect.Map && i%2 == 1:
			of = t.Elem()
		case t.Kind() == reflect.Struct && i%2 == 1:
			key = n.Content[i-1].Value
			of = fieldType(t, key)
		}
		if of == nil {
			continue
		}
		if err := checkQuantities(of, child); err != nil && key != "" {
			return fmt.Errorf("%s: %w", key, err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// fieldType returns the type of the field with a JSON key, or nil.
func fieldType(t reflect.Type, key string) reflect.Type {
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name != "" && strings.EqualFold(name, key) {
			return f.Type
		} else if name == "" && f.Anonymous && f.Type.Kind() == reflect.Struct {
			if inlined := fieldType(f.Type, key); inlined != nil {
				return inlined
			}
		}
	}
	return nil
}
