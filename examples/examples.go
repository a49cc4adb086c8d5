// Package examples holds example manifests for Remora. `remora dev` runs the StatefulSet by
// default.
package examples

import _ "embed"

// StatefulSet is statefulset.yaml: a PostgreSQL database whose data is on a Remora volume.
//
//go:embed statefulset.yaml
var StatefulSet []byte
