# Helm values for the cluster of cluster.yaml.
#
# kind turns disk eviction off, but the node plugin cannot verify its kubelets' certificates to find
# that out. It would reserve the default share of the host's disk, which a laptop often lacks.
evictionHard: nodefs.available<1Gi,imagefs.available<1Gi
