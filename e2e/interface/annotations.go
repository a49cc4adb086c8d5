package main

import (
	"fmt"
	"strings"
)

// manifest returns a pod manifest with one volume and the given annotation.
func manifest(attribute, value string) string {
	others, volumes := "", ""
	if attribute != "size" {
		others = "    data.remora.dev/size: 1Gi\n"
	}
	switch attribute {
	case "fs":
		others += "    data.remora.dev/mode: block\n"
	case "replaces":
		volumes = "  volumes: [{name: data, " + replaceable[value] + "}]\n"
	}
	return fmt.Sprintf(`apiVersion: v1
kind: Pod
metadata:
  name: a
  annotations:
    remora.dev/volumes: data
%s    %s: %q
spec:
  containers: [{name: a, image: a, volumeMounts: [{name: data, mountPath: /data}]}]
%s`, others, key(attribute), value, volumes)
}

// replaceable maps each value of the replaces annotation to a matching volume source.
var replaceable = map[string]string{
	"hostPath": "hostPath: {path: /srv/data}",
	"nfs":      "nfs: {server: nfs.example, path: /data}",
}

func key(attribute string) string {
	if strings.Contains(attribute, "/") {
		return attribute
	}
	return "data.remora.dev/" + attribute
}

// annotations lists the annotations together with sample values that `remora inject` accepts.
func (a asker) annotations() error {
	values := map[string][]string{
		"remora.dev/inject": {"true", "false"},
		"size":              {"1Mi", "20Gi", "500M", "2147483648", "1Ei"},
		"class":             {"default", "replicated", "witnessed"},
		"mode":              {"filesystem", "block"},
		"fs":                {"ext4", "xfs"},
		"access":            {"ReadWriteOnce"},
		"trace":             {"auto", "every", "slow", "slow:250ms", "off", "ratio:0.01", "ratio:1"},
		"replaces":          {"hostPath", "nfs"},
		"from":              {"data-db-0@3", "data-db-0@monday", "@monday", "@latest", "@2026-03-01T14:05:00Z"},
	}
	for attribute, all := range values {
		for _, value := range all {
			name := "annotation " + strings.Replace(key(attribute), "data.", "VOLUME.", 1) + " " + value
			if err := a.inject(name, manifest(attribute, value)); err != nil {
				return err
			}
		}
	}
	return a.inject("annotation VOLUME.remora.dev/replaces claim", claimTemplate)
}

const claimTemplate = `apiVersion: apps/v1
kind: StatefulSet
metadata: {name: a}
spec:
  template:
    metadata: {annotations: {remora.dev/volumes: data, data.remora.dev/replaces: claim}}
    spec: {containers: [{name: a, image: a, volumeMounts: [{name: data, mountPath: /data}]}]}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}
`

// classes lists accepted VolumeClass settings together with the volume that each setting produces.
func (a asker) classes() error {
	for _, spec := range []string{
		"replicas: 1", "replicas: 3", "replicas: 5", "replicas: 2, witness: true", `sealing: "off"`, "engine: local",
		"durability: fsync", "failover: never", "reclaim: Delete, keepFor: 1h", "nodeSelector: {disk: fast}",
		"minSize: 1Mi, maxSize: 1Ti, defaultSize: 2Gi", "evictAbove: 16Mi", "ship: 1s", "ship: 1h, shipKeep: 720h",
		"snapshots: {keep: 1}", "trace: {default: slow, allowed: [], directoryNames: true}",
		"sidecar: {resources: {requests: {cpu: 100m}, limits: {memory: 1Gi}}}",
		`sealing: "off", bucket: {url: "https://s3.example/volumes", secret: s3}`,
	} {
		class := "---\napiVersion: remora.dev/v1alpha1\nkind: VolumeClass\nmetadata: {name: own}\nspec: {" + spec + "}\n"
		if err := a.inject("class {"+spec+"}", manifest("class", "own")+class); err != nil {
			return err
		}
	}
	return nil
}

// inject lists the volume that `remora inject` produces for a manifest, in each mode that accepts
// the manifest.
func (a asker) inject(name, manifest string) error {
	for _, mode := range []string{"node", "dev"} {
		out, code, err := a.run(manifest, "remora", "inject", "--mode", mode, "-f", "-")
		if err != nil {
			return err
		}
		if code == 0 {
			a.l[name+" (mode "+mode+")"] = volumeArgument(out)
		}
	}
	return nil
}

// volumeArgument returns the value of the sidecar's --volume argument in an injected manifest.
func volumeArgument(manifest string) string {
	for line := range strings.Lines(manifest) {
		if _, arg, ok := strings.Cut(line, "--volume="); ok {
			return arg[:strings.IndexAny(arg+"\n", "\"'\n")]
		}
	}
	return "no sidecar"
}
