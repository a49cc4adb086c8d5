package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMeanOfApplications(t *testing.T) {
	cfg, err := parse([]string{"-only", "apps"})
	require.NoError(t, err)
	r := Report{Sides: [2]string{"plain", "remora"}, Also: []string{"full", "partial"}, Samples: map[string][]sample{}, workloads: chosen(cfg)}
	require.Len(t, r.workloads, 10)
	for i, w := range r.workloads {
		metric := w.rows[0].metric
		r.add(w.name, "plain", sample{metric: float64(10 + i)})
		r.add(w.name, "remora", sample{metric: float64((10 + i) * (1 + i%2*3))}) // ratios 1 and 4
		r.add(w.name, "full", sample{metric: float64(10+i) / 2})
		if i > 0 {
			r.add(w.name, "partial", sample{metric: 1})
		}
	}
	r.finish()
	mean := r.Rows[10]
	require.InDelta(t, 2, *mean.Ratio, 1e-9)
	require.InDelta(t, 0.5, *mean.Also["full"], 1e-9)
	require.Nil(t, mean.Also["partial"])
}
