package webhook

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"

	"go.yaml.in/yaml/v3"
)

// fromJSON parses one JSON value into a YAML node tree, preserving key order and number formatting.
// The YAML parser cannot be used because it does not support JSON's surrogate pair escapes.
func fromJSON(data []byte) (*yaml.Node, error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	n, err := jsonValue(d, 0)
	if err != nil {
		return nil, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected data after the JSON value")
	}
	return n, nil
}

// maxDepth limits the nesting depth of a document. It matches the limit in Kubernetes.
const maxDepth = 10_000

func jsonValue(d *json.Decoder, depth int) (*yaml.Node, error) {
	token, err := d.Token()
	if err != nil {
		return nil, err
	}
	if depth > maxDepth {
		return nil, errors.New("JSON is nested too deeply")
	}
	switch t := token.(type) {
	case json.Delim:
		n := &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map"}
		if t == '[' {
			n = &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq"}
		}
		for d.More() {
			if t == '{' {
				key, err := d.Token()
				if err != nil {
					return nil, err
				}
				text, ok := key.(string)
				if !ok {
					return nil, errors.New("a key is not a string")
				}
				n.Content = append(n.Content, stringNode(text))
			}
			child, err := jsonValue(d, depth+1)
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, child)
		}
		_, err := d.Token()
		return n, err
	case string:
		return stringNode(t), nil
	case json.Number:
		tag := "!!int"
		if bytes.ContainsAny([]byte(t), ".eE") {
			tag = "!!float"
		}
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: tag, Value: string(t)}, nil
	case bool:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!bool", Value: strconv.FormatBool(t)}, nil
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Value: "null"}, nil
}

func stringNode(s string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
	if needsQuoting(s) {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}

// toJSON encodes an alias-free node tree as JSON.
func toJSON(n *yaml.Node) ([]byte, error) {
	var b bytes.Buffer
	if err := writeJSON(&b, n); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}

func writeJSON(b *bytes.Buffer, n *yaml.Node) error {
	switch n.Kind {
	case yaml.MappingNode:
		return writeList(b, n, "{}", 2)
	case yaml.SequenceNode:
		return writeList(b, n, "[]", 1)
	case yaml.ScalarNode:
		return writeScalar(b, n)
	}
	return fmt.Errorf("line %d: cannot be represented in JSON", n.Line)
}

// writeList writes the children of n between the brackets. step is 2 for a mapping, whose children
// alternate between keys and values.
func writeList(b *bytes.Buffer, n *yaml.Node, brackets string, step int) error {
	b.WriteByte(brackets[0])
	for i := 0; i < len(n.Content); i += step {
		if i > 0 {
			b.WriteByte(',')
		}
		if step == 2 {
			if n.Content[i].Kind != yaml.ScalarNode {
				return fmt.Errorf("line %d: a key is not a string", n.Content[i].Line)
			}
			writeString(b, n.Content[i].Value)
			b.WriteByte(':')
		}
		if err := writeJSON(b, n.Content[i+step-1]); err != nil {
			return err
		}
	}
	b.WriteByte(brackets[1])
	return nil
}

func writeScalar(b *bytes.Buffer, n *yaml.Node) error {
	switch n.ShortTag() {
	case "!!int", "!!float", "!!bool", "!!null":
	default:
		writeString(b, n.Value)
		return nil
	}
	if json.Valid([]byte(n.Value)) && n.Style == 0 {
		b.WriteString(n.Value)
		return nil
	}
	var value any
	if err := n.Decode(&value); err != nil {
		return err
	}
	if f, ok := value.(float64); ok && (math.IsNaN(f) || math.IsInf(f, 0)) {
		return fmt.Errorf("line %d: %s cannot be represented in JSON", n.Line, n.Value)
	}
	text, err := json.Marshal(value)
	b.Write(text)
	return err
}

func writeString(b *bytes.Buffer, s string) {
	e := json.NewEncoder(b)
	e.SetEscapeHTML(false)
	if err := e.Encode(s); err != nil {
		panic(err) // encoding a string into a buffer cannot fail
	}
	b.Truncate(b.Len() - 1) // drop the newline that Encode appends
}

// indentJSONLike indents text in the style of like, using the indentation of its second line. If
// like is a single line, text is returned unchanged.
func indentJSONLike(text, like []byte) []byte {
	_, after, ok := bytes.Cut(like, []byte{'\n'})
	if !ok {
		return text
	}
	rest := after
	indent := rest[:len(rest)-len(bytes.TrimLeft(rest, " \t"))]
	var b bytes.Buffer
	if err := json.Indent(&b, text, "", string(indent)); err != nil {
		panic(err) // text comes from writeJSON, so it is valid
	}
	return b.Bytes()
}
