package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDefaultReplicas(t *testing.T) {
	for want, args := range map[int][]string{3: nil, 1: {"-replicas", "1"}, 0: {"-floor"}} {
		cfg, err := parse(args)
		require.NoError(t, err)
		require.Equal(t, want, cfg.Replicas, "flags %v; 0 keeps the manifest's single replica", args)
	}
}

func TestParseVariant(t *testing.T) {
	v, err := parseVariant("big:mode=block,replicas=3,durability=write,directIO=concurrent,data=20,binary=/bin/sh")
	require.NoError(t, err)
	require.Equal(t, variant{name: "big", block: true, replicas: 3, durability: "write", dataGiB: 20,
		directIO: "concurrent", binary: "/bin/sh"}, v)
	for text, want := range map[string]string{
		"plain:replicas=1": `name "plain"`,
		"../x:replicas=1":  `name "../x"`,
		"x":                "NAME:KEY=VALUE",
		"x:fio=DRIVER":     "must name an executable",
		"x:binary=/":       "must name an executable",
		"x:replicas=2":     `setting "replicas=2"`,
		"x:data=many":      `setting "data=many"`,
	} {
		_, err := parseVariant(text)
		require.ErrorContains(t, err, want)
	}
}

func TestVariantChangesTheManifest(t *testing.T) {
	manifest, err := os.ReadFile("volume.yaml")
	require.NoError(t, err)
	v := variant{block: true, replicas: 3, durability: "write", directIO: "concurrent", dataGiB: 20}
	changed, err := v.apply(manifest, "xfs")
	require.NoError(t, err)
	for _, line := range []string{"  replicas: 3", "  durability: write", "/class: bench", "/size: 28Gi",
		"  directIO: concurrent", "/mode: block", "/fs: xfs"} {
		require.Contains(t, string(changed), line+"\n")
	}
	require.NotRegexp(t, `(?s)remora.dev/class:.*remora.dev/class:`, string(changed))
}

func TestVariantsInheritFlags(t *testing.T) {
	cfg, err := parse([]string{"-mode=block", "-replicas=3", "-also=a:data=1", "-also=b:replicas=1"})
	require.NoError(t, err)
	require.Equal(t, variant{name: "a", block: true, replicas: 3, dataGiB: 1}, cfg.Also[0].inherit(cfg))
	require.Equal(t, variant{name: "b", block: true, replicas: 1}, cfg.Also[1].inherit(cfg))
}
