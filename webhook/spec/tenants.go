package spec

import (
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// setTenancy sets the namespaces that may use the class, and the disks that it may use.
func (c *Class) setTenancy(p v1alpha1.ClusterPolicy) (problems []Problem) {
	c.Namespaces, c.BlockNamespaces, c.DiskTags = p.Namespaces, p.BlockNamespaces, p.DiskTags
	if p.Namespaces != nil && len(p.Namespaces) == 0 {
		problems = append(problems, Problem{Key: "spec.namespaces", What: "is empty", Allowed: "one or more namespaces",
			Fix: "list the namespaces, or omit the field to allow all"})
	}
	problems = slices.Concat(problems, checkNamespaces("spec.namespaces", p.Namespaces),
		checkNamespaces("spec.blockNamespaces", p.BlockNamespaces))
	for _, tag := range p.DiskTags {
		if len(validation.IsDNS1123Label(tag)) > 0 {
			problems = append(problems, Problem{Key: "spec.diskTags", Value: tag, HasValue: true, What: "is not a valid tag",
				Allowed: "lowercase letters, digits and -", Fix: "use a tag from the node plugin's --disk flags"})
		}
	}
	return problems
}

func checkNamespaces(key string, entries []string) (problems []Problem) {
	for _, entry := range entries {
		name := entry
		if prefix, ok := strings.CutSuffix(entry, "*"); ok {
			name = prefix + "x"
		}
		if len(validation.IsDNS1123Label(name)) > 0 {
			problems = append(problems, Problem{Key: key, Value: entry, HasValue: true, What: "is not a namespace",
				Allowed: "names of namespaces, and prefixes that end in *", Fix: `use, for example, [shop, "team-*"]`})
		}
	}
	return problems
}

func listsNamespace(entries []string, namespace string) bool {
	return slices.ContainsFunc(entries, func(entry string) bool {
		prefix, isPrefix := strings.CutSuffix(entry, "*")
		return entry == namespace || isPrefix && strings.HasPrefix(namespace, prefix)
	})
}

// CheckBlock returns an error if a namespace may not create block-backed volumes or raw devices of the class.
func (c *Class) CheckBlock(namespace string) error {
	if listsNamespace(c.BlockNamespaces, namespace) {
		return nil
	}
	return fmt.Errorf("class %s does not allow block-backed volumes and raw devices in namespace %s, because the node's kernel "+
		"parses their content; allowed: the namespaces in its spec.blockNamespaces; fix: use mode filesystem, or ask an "+
		"administrator to run kubectl remora class allow-block %[1]s %[2]s", c.Name, namespace)
}

// CheckNamespace returns a Problem if a namespace may not create volumes of the class.
func (c *Class) CheckNamespace(namespace string) error {
	if len(c.Namespaces) == 0 || listsNamespace(c.Namespaces, namespace) {
		return nil
	}
	return Problem{Key: AttrClass, Value: c.Name, HasValue: true, What: "is not available in namespace " + namespace,
		Allowed: "classes without spec.namespaces, or that list " + namespace,
		Fix:     "choose another class, or ask an administrator to add the namespace"}
}
