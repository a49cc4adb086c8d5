package admin

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/cmd/internal/doctor"
)

// examineDiskFormat reports whether a rollback is possible yet, if any node is set to disk format 1.
func examineDiskFormat(s *rules.State) (findings []doctor.Finding) {
	const about = "disk format"
	var others []string
	for _, name := range slices.Sorted(maps.Keys(s.Nodes)) {
		report := s.Nodes[name].Report
		if report == nil || report.DiskFormat > int(diskdir.FormatSealsInMetadata) {
			others = append(others, name)
			continue
		}
		for _, o := range s.Volumes {
			if slices.Contains(report.Unconverted, o.ID()) {
				findings = append(findings, doctor.Finding{Level: doctor.Warns, About: about,
					Text: fmt.Sprintf("the replica of %s/%s on %s still has format 2, so a rollback is not possible yet",
						o.Namespace, o.Name, name),
					Fix: "wait; a conversion needs a running pod or keeper, free disk space, and no snapshot waiting " +
						"for its upload (docs/operate/upgrade.md#disk-format-2)"})
			}
		}
	}
	isSet := func(n rules.Node) bool {
		return n.Report != nil && n.Report.DiskFormat == int(diskdir.FormatSealsInMetadata)
	}
	if len(findings) > 0 || !slices.ContainsFunc(slices.Collect(maps.Values(s.Nodes)), isSet) {
		return findings
	}
	text := "every replica has format 1"
	if len(others) > 0 {
		text = "is unknown on " + strings.Join(others, ", ") + "; every other replica has format 1"
	}
	return []doctor.Finding{{Level: doctor.Fine, About: about, Text: text}}
}
