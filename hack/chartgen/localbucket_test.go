package main

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func localBucket(t *testing.T, changes node) node {
	values := valuesWith(t, nil)["localBucket"].(node)
	maps.Copy(values, changes)
	values["enabled"] = true
	return values
}

func bucketTemplates(t *testing.T) string {
	return readTemplate(t, "_helpers.tpl") + readTemplate(t, "localbucket.yaml") + readTemplate(t, "classes.yaml")
}

func TestLocalBucket(t *testing.T) {
	given := node{"localBucket": localBucket(t, nil), "classes": node{"default": node{"replicas": 1}, "fast": node{"replicas": 1},
		"witnessed": node{"bucket": node{"url": "s3://volumes"}}}}
	require.Empty(t, schemaErrors(t, given))
	all := render(t, bucketTemplates(t), given)
	for name, local := range map[string]bool{"default": true, "replicated": true, "witnessed": false, "fast": false, "remora-bucket": false} {
		require.Contains(t, all, "VolumeClass /"+name)
		require.Equal(t, local, strings.Contains(fmt.Sprint(all["VolumeClass /"+name]), "local:true"), name)
	}
	require.NotContains(t, fmt.Sprint(all["Secret remora-system/remora-bucket"]), "tls.key")

	onNAS := render(t, bucketTemplates(t), node{"localBucket": localBucket(t, node{"storageClass": "nfs"})})
	require.NotContains(t, onNAS, "StorageClass /remora-bucket")
	require.Contains(t, fmt.Sprint(onNAS["PersistentVolumeClaim remora-bucket/remora-bucket"]), "storageClassName:nfs")

	_, err := execute(readTemplate(t, "checks.yaml"), valuesWith(t, node{"localBucket": localBucket(t, node{"storageClass": "remora"})}))
	require.ErrorContains(t, err, "depend on itself")
}

func TestLocalBucketKeepsItsSize(t *testing.T) {
	existing := map[string]node{"PersistentVolumeClaim": {"spec": node{"resources": node{"requests": node{"storage": "100Gi"}}}}}
	for want, c := range map[string]struct {
		cluster map[string]node
		size    string
	}{"20Gi": {}, "100Gi": {cluster: existing}, "1Ti": {existing, "1Ti"}} {
		out, err := executeIn(c.cluster, bucketTemplates(t), valuesWith(t, node{"localBucket": localBucket(t, node{"size": c.size})}))
		require.NoError(t, err)
		require.Contains(t, out, "{storage: "+want+"}")
	}
}

func TestLocalBucketIsNotPruned(t *testing.T) {
	all := render(t, bucketTemplates(t), node{"localBucket": localBucket(t, nil)})
	for _, kind := range []string{"Namespace ", "VolumeClass ", "StorageClass ", "PersistentVolumeClaim remora-bucket"} {
		for _, annotation := range []string{"helm.sh/resource-policy:keep",
			"argocd.argoproj.io/sync-options:Prune=false,Delete=false", "kustomize.toolkit.fluxcd.io/prune:disabled"} {
			require.Contains(t, fmt.Sprint(all[kind+"/remora-bucket"]), annotation, kind)
		}
	}
}

func TestAzureIdentityLabelsTheKeepers(t *testing.T) {
	const keeper, label = "DaemonSet remora-system/remora-keeper", "azure.workload.identity/use:true"
	require.NotContains(t, fmt.Sprint(render(t, allTemplates(t), nil)[keeper]), label)
	given := node{"keeperServiceAccountAnnotations": node{"azure.workload.identity/client-id": "id"}}
	require.Contains(t, fmt.Sprint(render(t, allTemplates(t), given)[keeper]), label)
}
