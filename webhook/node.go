package webhook

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/remora-storage/remora/webhook/spec"
)

// needsQuoting reports whether a YAML 1.1 parser, such as kubectl's, would read the unquoted string
// s as a boolean or a base-60 number.
func needsQuoting(s string) bool {
	// The check of the first byte avoids the regular expression for most strings.
	return s != "" && strings.IndexByte("yYnNoO+-0123456789", s[0]) >= 0 && yaml11.MatchString(s)
}

var yaml11 = regexp.MustCompile(`^(?i:y|n|yes|no|on|off|[-+]?[0-9][0-9_]*(:[0-5]?[0-9])+(\.[0-9_]*)?)$`)

// get follows a path of keys through nested mappings and returns the value, or nil.
func get(n *yaml.Node, path ...string) *yaml.Node {
	for _, key := range path {
		if n == nil || n.Kind != yaml.MappingNode {
			return nil
		}
		i := keyIndex(n, key)
		if i < 0 {
			return nil
		}
		n = n.Content[i+1]
	}
	return n
}

// text returns the scalar at the path, or "".
func text(n *yaml.Node, path ...string) string {
	if n = get(n, path...); n != nil && n.Kind == yaml.ScalarNode && n.ShortTag() != "!!null" {
		return n.Value
	}
	return ""
}

func keyIndex(n *yaml.Node, key string) int {
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Kind == yaml.ScalarNode && n.Content[i].Value == key {
			return i
		}
	}
	return -1
}

// set sets the value of a key in a mapping. A new key is appended at the end.
func set(n *yaml.Node, key string, value *yaml.Node) {
	if i := keyIndex(n, key); i >= 0 {
		n.Content[i+1] = value
		return
	}
	n.Content = append(n.Content, stringNode(key), value)
}

func remove(n *yaml.Node, key string) {
	if n == nil {
		return
	}
	if i := keyIndex(n, key); i >= 0 {
		n.Content = slices.Delete(n.Content, i, i+2)
	}
}

// same reports whether two alias-free trees have the same content, with keys in the same order.
func same(a, b *yaml.Node) bool {
	if a.Kind != b.Kind || len(a.Content) != len(b.Content) || a.ShortTag() != b.ShortTag() || a.Value != b.Value {
		return false
	}
	for i := range a.Content {
		if !same(a.Content[i], b.Content[i]) {
			return false
		}
	}
	return true
}

// apply edits doc with the difference between before and after. Comments, key order and unknown
// fields are preserved. before must be doc as decoded into the Go types, so that the lists in both
// have the same elements in the same order.
func apply(doc, before, after *yaml.Node) {
	for i := 0; i+1 < len(before.Content); i += 2 {
		if key := before.Content[i].Value; get(after, key) == nil {
			remove(doc, key)
		}
	}
	for i := 0; i+1 < len(after.Content); i += 2 {
		key, now := after.Content[i].Value, after.Content[i+1]
		was, is := get(before, key), get(doc, key)
		switch {
		case was != nil && same(was, now):
		case was != nil && is != nil && is.Kind == now.Kind && now.Kind == yaml.MappingNode:
			apply(is, was, now)
		case was != nil && is != nil && is.Kind == now.Kind && now.Kind == yaml.SequenceNode && len(is.Content) == len(was.Content):
			applyList(is, was, now)
		default:
			set(doc, key, now)
		}
	}
}

// applyList is apply for lists. Elements are matched by name or, if they have no unique names and
// the length is unchanged, by position.
func applyList(doc, before, after *yaml.Node) {
	where := map[string]int{}
	named := true
	for i, e := range before.Content {
		name := text(e, "name")
		_, twice := where[name]
		named = named && name != "" && !twice
		where[name] = i
	}
	byPlace := !named && len(before.Content) == len(after.Content)
	elements := make([]*yaml.Node, 0, len(after.Content))
	for i, now := range after.Content {
		was := i
		if named {
			var ok bool
			if was, ok = where[text(now, "name")]; !ok {
				was = -1
			}
		} else if !byPlace {
			was = -1
		}
		if was >= 0 && same(before.Content[was], now) {
			elements = append(elements, doc.Content[was])
			continue
		}
		// Elements with reserved names are replaced entirely, which discards manual edits.
		if was < 0 || spec.Reserved(text(now, "name")) || now.Kind != yaml.MappingNode || doc.Content[was].Kind != yaml.MappingNode {
			elements = append(elements, now)
			continue
		}
		apply(doc.Content[was], before.Content[was], now)
		elements = append(elements, doc.Content[was])
	}
	doc.Content = elements
}

// maxNodes limits the number of nodes that aliases may expand to.
const maxNodes = 1_000_000

// expand returns a deep copy of the tree with all aliases and merge keys resolved, so that editing
// one location cannot affect another.
func expand(n *yaml.Node) (*yaml.Node, error) {
	e := expander{open: map[*yaml.Node]bool{}}
	return e.copy(n)
}

type expander struct {
	open  map[*yaml.Node]bool
	nodes int
}

func (e *expander) copy(n *yaml.Node) (*yaml.Node, error) {
	if e.nodes++; e.nodes > maxNodes {
		return nil, fmt.Errorf("YAML aliases expand to more than %d values", maxNodes)
	}
	if n.Kind == yaml.AliasNode {
		target := n.Alias
		if e.open[target] {
			return nil, fmt.Errorf("line %d: alias %q is inside its own anchor", n.Line, n.Value)
		}
		c, err := e.copy(target)
		if err == nil {
			c.HeadComment, c.LineComment, c.FootComment = n.HeadComment, n.LineComment, n.FootComment
		}
		return c, err
	}
	e.open[n] = true
	defer delete(e.open, n)
	c := *n
	c.Anchor, c.Content = "", nil
	if n.Kind == yaml.MappingNode {
		return &c, e.mapping(&c, n)
	}
	for _, child := range n.Content {
		child, err := e.copy(child)
		if err != nil {
			return nil, err
		}
		c.Content = append(c.Content, child)
	}
	return &c, nil
}

func (e *expander) mapping(c, n *yaml.Node) error {
	var merges []*yaml.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, err := e.copy(n.Content[i])
		if err != nil {
			return err
		}
		value, err := e.copy(n.Content[i+1])
		if err != nil {
			return err
		}
		if key.ShortTag() == "!!merge" {
			merges = append(merges, value)
			continue
		}
		c.Content = append(c.Content, key, value)
	}
	for _, m := range merges {
		if err := merge(c, m); err != nil {
			return err
		}
	}
	return nil
}

// merge adds to c the keys of m that c does not have yet. m is a mapping or a list of mappings, of
// which earlier ones take precedence.
func merge(c, m *yaml.Node) error {
	if m.Kind == yaml.SequenceNode {
		for _, each := range m.Content {
			if each.Kind != yaml.MappingNode {
				return errors.New("a merge key (<<) refers to a value that is not a mapping")
			}
			if err := merge(c, each); err != nil {
				return err
			}
		}
		return nil
	}
	if m.Kind != yaml.MappingNode {
		return errors.New("a merge key (<<) refers to a value that is not a mapping")
	}
	for i := 0; i+1 < len(m.Content); i += 2 {
		if keyIndex(c, m.Content[i].Value) < 0 {
			c.Content = append(c.Content, m.Content[i], m.Content[i+1])
		}
	}
	return nil
}
