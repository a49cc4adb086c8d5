# The keys below remora.dev/, for docs/reference/labels-and-annotations.md. Links are relative to that page.
- title: On namespaces
  keys:
    injection:
      kind: label
      text: '`enabled` [opts the namespace in](components.md#which-pods-are-injected).'
    privileged:
      kind: label
      text: '`allowed` permits sidecars in [privileged mode](../operate/privileged.md).'
    revision:
      kind: label
      text: 'Selects a [second webhook](components.md#webhook), such as `canary`. Also on pods and workloads.'
      unlisted: true
    metrics:
      kind: label
      text: '`allowed` lets the namespace''s pods scrape Remora through its [NetworkPolicy](../operate/replication.md#network).'
      unlisted: true
    budget:
      kind: annotation
      text: 'The [total size](../operate/tenants.md) of the namespace''s volumes.'
    bucket-budget:
      kind: annotation
      text: 'What the namespace [may store](../operate/tenants.md) in each bucket.'
    inherit-snapshots:
      kind: annotation
      text: '`"true"` lets the namespace use the snapshots of [earlier namespaces with its name](../backup/restore-and-clone.md#restore-a-deleted-namespace), and of other clusters.'
    clone-to:
      kind: annotation
      text: 'The namespaces that may [clone its claims and restore its VolumeSnapshots](../backup/restore-and-clone.md#copy-to-another-namespace).'
    hand-over-to:
      kind: annotation
      text: 'The namespaces that may [import its volumes](../backup/velero.md#the-data-mover).'
    adopt:
      kind: annotation
      text: 'The names or IDs of the Volumes that nodes may recreate only on request, such as those of an earlier namespace with this name. Set it with `kubectl remora adopt`.'
    abandon:
      kind: annotation
      text: 'The IDs of volumes that nodes must not recreate, and whose names are free. Set it with `kubectl remora adopt --abandon`.'
- title: On pods and pod templates
  keys:
    volumes:
      kind: annotation
      text: 'The pod''s [annotated volumes](../use/annotations.md). That page also lists the keys `VOLUME.remora.dev/...`.'
    inject:
      kind: annotation or label
      text: '`"false"` opts the pod out. As a label, it also bypasses the injecting webhook.'
    port:
      kind: annotation
      text: 'The [sidecar''s port](components.md#the-sidecars-port).'
- title: On claims
  keys:
    trace:
      kind: annotation
      text: 'The volume''s [sampling rule](../operate/tracing.md#sampling).'
    from:
      kind: annotation
      text: 'The snapshot or time from which a new claim is [restored](../backup/restore-and-clone.md#restore-a-volume).'
    accept-data-loss:
      kind: annotation
      text: '`"true"` completes that restore despite missing or corrupt objects.'
    source-namespace:
      kind: annotation
      text: 'The [namespace of the claim''s `dataSource`](../backup/restore-and-clone.md#copy-to-another-namespace).'
    standby-of:
      kind: annotation
      text: 'The claim or volume ID in another cluster that a new claim follows as a [standby](../backup/standby.md).'
    revert:
      kind: annotation
      text: 'Requests a [revert](../backup/restore-and-clone.md#revert-in-place). Also on Volumes without a claim.'
    revert-with:
      kind: annotation
      text: 'Further claims or Volumes that are reverted together with this one.'
- title: On Volumes
  keys:
    verify:
      kind: annotation
      text: 'Each new value requests a comparison of the replicas, as `kubectl remora verify` does. A value that starts with `scrub` also reads all content.'
    size:
      kind: annotation
      text: 'Requests a larger size for a volume without a claim, as `kubectl remora grow` does.'
    move:
      kind: annotation
      text: '`FROM TO` or `FROM TO:DISK` [moves a replica](../operate/placement.md#move-a-replica).'
    standby:
      kind: annotation
      text: 'Requests an action of `kubectl remora standby`, such as the promotion of a [standby](../backup/standby.md).'
    accept-loss:
      kind: annotation
      text: 'Continues from one replica after a [lost quorum](../operate/operations.md#recover-from-a-lost-quorum), which loses data. Set it with `kubectl remora accept-loss`.'
    delete-replica:
      kind: label
      text: 'The ID of the volume''s only replica, which the node must [delete](../operate/disks.md#delete-a-single-replica-volume).'
    key-holder:
      kind: annotation
      text: 'The node that keeps the second [share of the key](../operate/security.md#encryption-and-keys) of an encrypted volume with one replica. The controller sets it.'
    mounted-by:
      kind: annotation
      text: 'The UID of the pod whose disk a node may still [write back](../use/block.md#shutdown-failures-and-snapshots). The node plugin sets and removes it.'
    access-mode:
      kind: annotation
      text: 'The access mode that `kubectl remora claim` gives the next claim. The controller copies it from the current one, except for a shared volume.'
    awaits-claim:
      kind: annotation
      text: 'Marks an [adopted](../operate/operations.md#recover-from-a-lost-etcd) Volume that the next claim with its `spec.claim` gets.'
- title: On other objects
  keys:
    undelete:
      kind: annotation
      text: 'On a StorageReport: requests the recovery of a deleted volume. Set it with `kubectl remora undelete`.'
    evacuate:
      kind: taint of a node
      text: 'Moves all replicas off the node. Set it with `kubectl remora evacuate`.'
    bucket-moved:
      kind: annotation of a VolumeClass
      text: 'The class [switches to this URL without a copy](../backup/bucket-move.md#switch-without-a-copy). With `none`, it may leave its Snapshots behind.'
    delete-data:
      kind: annotation of a Snapshot
      text: '`"true"` deletes the snapshot from the bucket, and then the object. Set it with `kubectl remora snapshot delete`.'
- title: Set by Remora
  keys:
    status:
      kind: annotation of a pod
      text: 'What the injector has added.'
    claims-checked:
      kind: label of a StatefulSet
      text: 'Its replaced claim templates have passed the checks of the webhook.'
    volume:
      kind: label of a Volume, annotation of a claim or a key Secret
      text: 'The name of the annotated volume in its pod. On a new claim, `kubectl remora claim` names the Volume to bind. On a Secret, the key''s Volume.'
    slot:
      kind: label of a Volume
      text: 'The pod, or the position in a workload, that an annotated volume belongs to. Absent if the name is too long for a label.'
    claim-uid:
      kind: label of a Volume
      text: 'The UID of its claim.'
    former-claim-uid:
      kind: label of a Volume
      text: 'The UID of the last claim before the Volume was deleted and undeleted.'
    source-claim-uid:
      kind: label of a Volume
      text: 'The UID of the source''s claim when an import began.'
    requested-size:
      kind: annotation of a Volume
      text: 'The size in bytes that its latest pod requested.'
    replaces-claim:
      kind: annotation of a Volume
      text: 'The claim of another driver that the Volume replaces.'
    bucket-class:
      kind: annotation of a Volume
      text: 'The first class through which the volume could store snapshots. The volume''s key then outlives it.'
    reverts:
      kind: annotation of a Volume
      text: 'A copy of `status.reverts`, which an older release would drop.'
    data:
      kind: finalizer of a Volume
      text: 'Keeps a deleted Volume until its pod is gone and its tombstone is written.'
    imported-as:
      kind: annotation of a PersistentVolume
      text: 'The Volume that has imported its data into another namespace.'
    schedule:
      kind: label of a Snapshot
      text: 'The SnapshotSchedule that created it, or the name of another series, such as that of a class''s schedule.'
    imported:
      kind: annotation of a Snapshot
      text: 'The object was created for a snapshot that was found in the bucket.'
    released-members:
      kind: annotation of a Snapshot
      text: 'The members of a [group](../backup/snapshots.md#volumegroupsnapshots) whose contents were deleted with the policy `Delete`.'
    may-go:
      kind: label of a guard pod
      text: 'The pod may be evicted, so its node may be drained.'
    spare:
      kind: label of a guard pod
      text: 'The pod makes an autoscaler add a node for replicas.'
    namespace:
      kind: label of a key Secret or a tombstone
      text: 'The namespace of the volume.'
    volume-key:
      kind: type of a Secret
      text: 'The Secret holds a volume''s key.'
    contact:
      kind: label of a ConfigMap
      text: 'The ConfigMap has the addresses and the CA of a node.'
    requests:
      kind: label of a ConfigMap
      text: 'The ConfigMap has the public key of a node, and its requests for keys.'
    deleted:
      kind: label of a ConfigMap
      text: 'The ConfigMap is the tombstone of a deleted Volume.'
    reservations:
      kind: label of a ConfigMap
      text: 'The ConfigMap reserves parts of a namespace''s budget for new volumes.'
    snapshot-request:
      kind: label of a ConfigMap
      text: 'The ConfigMap asks the controller for the snapshots of a deleted namespace.'
    selftest:
      kind: label of a namespace
      text: 'The namespace belongs to a [self-test](../start/production.md#test-your-cluster).'
      unlisted: true
    migration:
      kind: label and annotation
      text: 'The ID of a [migration](../use/migrating.md) on its PersistentVolume, claims and pods, and its state on the PersistentVolume.'
# The names of event sources, and labels that exist only in the controller's cache.
- keys:
    node: {}
    webhook: {}
    read: {}
    source-dropped: {}
