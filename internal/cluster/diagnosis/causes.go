package diagnosis

import (
	"fmt"
	"slices"
	"strings"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/finding"
)

// Attribute sets the Cause of the findings that follow from a lost node, and adds the number of affected volumes
// to the finding about that node.
func Attribute(s *rules.State, all []finding.Finding) {
	lostNode, volumes := map[string]string{}, map[string]int{} // by subject, and by node
	for _, o := range s.Volumes {
		for _, d := range s.Diagnoses(o) {
			if d.Cause == rules.CauseNodeDown || d.Cause == rules.CauseNodeDeleted {
				lostNode[aboutVolume(o)] = d.Node
				volumes[d.Node]++
			}
		}
	}
	for _, pod := range s.Pods {
		if node := pod.Spec.NodeName; node != "" && s.Nodes[node].Down() {
			lostNode["pod "+pod.Namespace+"/"+pod.Name] = node
		}
	}
	for i, f := range all {
		words := strings.FieldsFunc(f.Text+" "+f.Fix, func(c rune) bool { return strings.ContainsRune(" ,;:()", c) })
		if node := lostNode[f.About]; node != "" && slices.Contains(words, node) {
			all[i].Cause = "node " + node
		} else if n := volumes[strings.TrimPrefix(f.About, "node ")]; n > 0 {
			all[i].Text += fmt.Sprintf("; affected volumes: %d (kubectl remora status -A)", n)
		}
	}
}
