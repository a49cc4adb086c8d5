# What each reason of an event or condition means. `go generate ./hack/docgen` takes the reasons from the
# source code, fails unless this file describes exactly those, and writes the tables in
# docs/reference/events.md. A key is one reason, or several separated by commas. Links are relative to that page.

- title: Pod events
  reasons:
    BudgetExceeded, BudgetInvalid: The volume does not fit the namespace's [budget](../operate/tenants.md#budgets), or a budget annotation is invalid.
    ColdReadFailed: See [cold data](../operate/troubleshooting.md#cold-data-is-unreadable).
    DeviceHeld: The node has [activated the content](../use/raw-devices.md#prepare-the-nodes) of a raw device.
    DeviceLost: A raw device has [failed for good](../use/raw-devices.md#a-lost-device).
    DiskDamaged, DiskFailed: See [A block-backed volume fails](../operate/troubleshooting.md#a-block-backed-volume-fails).
    DiskMissing: The replica's disk is unmounted, unlisted, failed or replaced. Run `kubectl remora doctor`.
    DiskNearlyFull: Replicas on the named disk get `ENOSPC`. Free space there.
    DiskNoDirtyLimit: Dirty pages of a [block-backed volume](../use/block.md#memory) cannot be limited on this node.
    DiskNotGrown: Online growth failed. Restart the pod.
    DiskUnfit: The data directory is not on a persistent [local disk](../start/install.md#disk).
    FUSETimeout: Set the sysctl `fs.fuse.max_request_timeout=0` on the node, and then restart the pod.
    KernelTooOld: Upgrade the [kernel](../start/install.md#kernel), or remove `hostUsers` if the message names it.
    KeyUnavailable: The [key service](../operate/security.md#during-an-outage) is down, sealed or misconfigured, or the controller has yet to deliver the key.
    KubeletApart: Remora and the kubelet see different directories. The message says which to share.
    NoSuitableDisk: No [disk](../operate/disks.md) of the node has the class's tags and enough uncommitted space, so the pod waits. Or its volume does not grow, because another replica's disk or a limit is too small, or the controller has not responded. Follow the message.
    NotGranted: The node waits for [a grant](../operate/security.md#grants). Check that a pod of the controller is ready.
    WaitingForVolume: The controller's explanation of why the pod does not start or stop, with a fix.
    NotInjected: The sidecar is missing or modified, usually because the pod is older than its namespace's label. Save what the pod has written, and recreate it.
    NotOptedIn: Label the namespace `remora.dev/injection=enabled`. If a pod already runs without its volumes, save what it has written, and then recreate it.
    PeersUnreachable: The sidecar reaches no keeper, so writes block. If a NetworkPolicy selects the pod, add the egress rule in the message, for TCP port 9442. Otherwise see the sidecar's log.
    PodFailedOver: The node was lost or [cut off](../operate/replication.md#when-a-pod-is-moved), so the pod was force-deleted.
    PodMoved: The pod was deleted to reschedule it, because a volume did not work on its node or an outdated node restriction kept it unschedulable. A controller pod is moved if both are on one node.
    PodNotFailedOver: The node is lost, but the pod [cannot move](../operate/replication.md#failover). Follow the message.
    PodNotMoved: A volume does not work on this node, but the pod [cannot move](../operate/replication.md#when-a-pod-is-moved). Run `doctor`.
    PodRescheduled: The pod's claim is in use on another node, or the only replica of its volume is there, so the pod was deleted to be recreated there.
    PodReplaced: The pod had a claim but no sidecar, or had lost a mount or a raw device, so it was deleted to be recreated.
    RestoreFailed: See [A snapshot or restore fails](../operate/troubleshooting.md#a-snapshot-or-restore-fails).
    RestoreSkipped: "`from` was ignored because the volume exists. On a claim, it was added or changed after provisioning. Restore into a new claim."
    RestoredWithDataLoss: "[Some data](../backup/restore-and-clone.md#missing-or-corrupt-objects) could not be restored."
    RestoredWithoutData: A [backup tool](../backup/velero.md) restored the workload, but not its data. The pod waits instead of starting empty.
    SettingNotApplied: A setting is [not in effect](../use/volume-classes.md#settings-that-are-not-in-effect). The message gives the cause and the fix.
    TooManyClients: The shared volume is at its [limit](../use/shared-volumes.md#limits) of pods.
    VolumeAborted, VolumeMountedAnew: See [I/O errors](../operate/troubleshooting.md#applications-get-io-errors).
    VolumeReadOnly: The claim is [ReadOnlyMany](../use/persistent-volume-claims.md#readers-on-any-node), so writes fail. Mount it with `readOnly`.
    VolumeStranded: The nodes have an earlier volume with this name, whose object was lost. [Adopt or abandon it](../operate/operations.md#recover-from-a-lost-etcd).
    VolumeBusy: Like a Multi-Attach error of other drivers. Another pod uses the volume, and this pod [cannot share it](../use/persistent-volume-claims.md#same-node-claims). Wait for that pod to end, or stop it. If a rollout hangs, use the strategy `Recreate`.
    VolumeWritingBack: The previous pod has ended, and its node is still [writing its disk back](../use/block.md#shutdown-failures-and-snapshots). Wait, for 5 minutes at most.
    WriteBackFailed: The dirty pages of a pod that ended could not be [written back](../use/block.md#shutdown-failures-and-snapshots), for example without a quorum. Synced data is intact. Check the files that the pod wrote last.
    FSGroupNotApplied: Another pod was using the claim when this pod started, so the files keep their group. Stop all pods of the claim, and start this one first.
    SELinuxLevelDiffers: The pods of a same-node claim have different [SELinux levels](../start/install.md#selinux), so the first loses access to the volume if SELinux is enforcing. Give them the same level, and recreate them.
    ReplicaMoving: The replica on the pod's node is finishing a [move to another disk](../operate/placement.md#move-a-replica). Wait.
    VolumeClassDiffers: The class annotation differs from the Volume's `spec.class`, which still decides snapshots, reclaim and failover. Run the patch command in the message.
    VolumeElsewhere: The only replica is on another node. The pod of a StatefulSet or Deployment is rescheduled if that node is available and suits the pod and its other volumes. If the pod stays, recreate it once it can run there.
    VolumeFenced: Another pod took over the volume, or this pod lost its locks on a [shared volume](../use/shared-volumes.md#failures). Delete this pod.
    VolumeMissing: The Volume of a claim was deleted. [Recover it](../use/persistent-volume-claims.md#delete-and-recover), or delete the claim.
    VolumeRefused: The request conflicts with the class, the Volume or another user of the claim. Follow the message.
    VolumeRemote: The pod has a [remote mount](../use/shared-volumes.md#remote-mounts). As a warning, it means that the disk of the pod's replica has failed.
    VolumeUnlimited: "Without project quotas, an `engine: local` volume can exceed its size."
    Injected, Skipped, SidecarUpgraded, VolumeCreated, VolumeRestored, VolumeTakenOver: Informational.

- title: Claim events
  reasons:
    AwaitingPopulator: The claim's `dataSourceRef` needs a [volume populator](../use/persistent-volume-claims.md#volume-populators). If nothing happens, install it. Claims also await Velero's data mover.
    ProvisioningFailed: Usually the claim or its StorageClass has an [unsupported setting](../use/persistent-volume-claims.md#settings), its [dataSource](../backup/restore-and-clone.md#restore-or-clone) is unusable, or it does not fit an existing Volume. Follow the message.
    StandbyPlaced, StandbyRefused, VolumeIsStandby, VolumePromoted, VolumeSuperseded: The role of a [standby](../backup/standby.md) or of its active site. Pods and Volumes get some of these events too.
    FormerSitesForgotten: The pins of former sites were [released](../backup/standby.md#failback).
    RevertFailed, RevertSkipped, VolumeReverted, VolumeReverting: The progress of a [revert](../backup/restore-and-clone.md#revert-in-place). Volumes without a claim get these events too, and pods get `VolumeReverting`.
    VolumeImporting: The claim [imports](../backup/velero.md#the-data-mover) a volume of another namespace, and its pods wait.
    PinFailed, PinRestored: The pin on a claim's source or on a VolumeSnapshot cannot be confirmed or released, or was lost and is back. Follow the message, which may ask for a [repair](../backup/verify-and-repair.md#repair-a-bucket).
    VolumeResizeFailed: The request exceeds `maxSize` of the VolumeClass, the overcommit ratio or a limit for tenants. Lower it, or raise the limit that the event names. A Volume also gets this event for an invalid `remora.dev/size`.
    VolumeModifyFailed: The [VolumeAttributesClass](../operate/tenants.md#io-limits) is missing or invalid.
    Provisioning, ProvisioningSucceeded, Resizing, VolumeModifySuccessful, VolumeResizeSuccessful: Informational.

- title: Volume events and conditions
  reasons:
    CannotResize: The replica count cannot change. Follow the message.
    ClientLost: A pod of a [shared volume](../use/shared-volumes.md#failures) is on a lost node, and loses its locks.
    CloneFailed: A keeper cannot copy the replica of a [clone's](../backup/restore-and-clone.md#restore-or-clone) source, and retries. The message gives the cause.
    ColdBucketChanged, EvictionBlocked: See [cold data](../operate/troubleshooting.md#cold-data-is-unreadable).
    EvictionKept: The higher or removed `evictAbove` of the class does not fit the [overcommit ratio](../operate/disks.md#overcommit) of a replica's disk. Free the disk, or raise the ratio.
    ColdDataMoved: The volume's class has [moved to another bucket](../backup/bucket-move.md).
    ColdDataRecalled, EvictionDisabled, EvictionEnabled: The volume follows a change of its class's [eviction limits](../backup/cold-data.md). A restored volume gets `ColdDataRecalled` once it no longer needs its source.
    CopyExchanged, Evacuating, Resized: Replicas are being moved, added or removed.
    CopyLost: A replica vanished from its disk, or its disk failed, and is being rebuilt.
    Degraded: A replica is not in sync. Run `kubectl remora doctor`.
    SharedMapsDisabled: Two pods of a shared volume have one file open for reading and writing, so only the first can [map](../use/shared-volumes.md#memory-maps) it. Nothing else is affected.
    SharingConflict: A call on a shared volume has [failed](../use/shared-volumes.md#conflicts), because it could have lost another pod's data. The message names both pods and the fix.
    DeletedVolumeKept: A deleted volume with this name or claim name can still be [undeleted](../operate/operations.md#delete-and-undelete-a-volume).
    DeletionWaits: Deletion waits for the volume's pod.
    DiskFull: A replica's disk is full. Free space on the named node, or add a node.
    DiskShareExceeded: The namespace has filled its [share](../operate/tenants.md#disk-share) of a disk.
    DownloadFailed, DownloadSlow, Downloading: The progress and problems of a [lazy restore](../backup/restore-and-clone.md#follow-a-download).
    LossAccepted, LossNotAccepted: The result of `kubectl remora accept-loss`.
    MoveAborted, MoveRefused: A replica [stays where it is](../operate/placement.md#move-a-replica). The message gives the cause.
    DiskNotTagged, DiskOvercommitted, NodeNotSelected, NodesCordoned, ZoneShared, ZoneUnknown: A replica breaks a [rule of placement](../operate/placement.md#the-rules).
    Blocked: Writes make no progress although a quorum is in sync. See [gray failures](../operate/replication.md#gray-failures).
    NoMajority: Quorum is lost, so writes block, or unresponsive node plugins cannot confirm it. See [Operations](../operate/operations.md#recover-from-a-lost-quorum).
    NodeSilent: The pod's node is not responding. Webhook pods on that node are deleted with this reason.
    PackRepairFailed, PacksLost, PacksRepaired: The [bucket scrub](../backup/verify-and-repair.md#when-a-pack-is-lost) has found missing or corrupt packs.
    ReplicaDeleted, ReplicaNotDeleted: The result of deleting a replica's data.
    ReplicaFailed: A replica stopped, could not be created, or could not be handed to the keeper. The message gives the cause, such as the node's disk.
    Stuck: A replica's catch-up made no progress for 30 s. Check its disk and network.
    TooFewNodes: Too few nodes can take the replicas. Add nodes or disks. The pod waits if no node can store the volume, if the nodes lack [unpromised space](../operate/disks.md#overcommit), or if a new volume with a witness lacks three nodes.
    VolumeAdopted, KeyRecovered: A node recreated a missing Volume object, or the Secret with its key.
    ProposalRefused: The controller deleted a Volume that a node was not entitled to create or recreate. No data is affected.
    VolumeAssigned: The Volume now belongs to another claim.
    VolumeDeleted: The Volume or its only replica was deleted. The Volume's event says whether its data is kept. A deleted replica's data is gone.
    VolumeFillingUp, VolumeAlmostFull: See [Operations](../operate/operations.md#a-volume-is-filling-up).
    WorkloadGone, VolumeReclaimed: The reclaim policy `Delete` will delete, or is deleting, the volume. An import also reclaims its source.
    BucketNotChecked, Invalid: The bucket of a class has not been checked yet, or a class or a schedule is invalid and so [not ready](operations.md#wait-for-an-object).
    EnoughSpace, Heard, InSync, Majority, Placed, ReadOnly, Room, Scheduled, Suspended, Valid: Healthy conditions.

- title: Other events
  reasons:
    BucketMoveFailed, BucketMoved, BucketMoving: The state of a [move to another bucket](../backup/bucket-move.md).
    BucketProtected, BucketProtectionUnknown, BucketUnprotected: "VolumeClass: whether the bucket is [protected](../backup/bucket-recovery.md#check-the-protection) against the cluster's credentials."
    BucketUnusable, BucketUsable: "VolumeClass: the [bucket](../operate/troubleshooting.md#the-bucket-reports-errors) failed or recovered."
    DeletionPending: "Snapshot, in `status.reason`: deleting the data failed, and is retried."
    Warning: "Snapshot, in `status.reason`: `status.message` is a warning, such as a failed hook, that still applies after the upload. While an upload waits, the reason is `UploadDelayed` or `BucketFull`."
    DeletionRefused: "Snapshot: the snapshot's data is still needed. The message names the object that needs it. Claim: only the active site can delete its temporary snapshot."
    NodeRequested: "Guard pod: it asks an [autoscaler](../operate/placement.md#karpenter-and-cluster-autoscaler) for a node."
    DrainWaits: "Guard pod: run `kubectl remora drain-check NODE`."
    ControllerIsolated: "Controller: it cannot reach most node plugins, so it places and moves nothing. Check its node's network, and TCP port 9444."
    ControllerReconnected: "Controller: it reaches the node plugins again after `ControllerIsolated`."
    ZoneLost: "Controller: [a whole zone](../operate/replication.md#zones) appears lost. Delete nodes that will not return."
    FailoverSuspended: "Controller: over a third of the nodes appear lost, so no pod fails over and no replica is replaced. Check the network and the control plane. Delete nodes that will not return."
    GuardMissing: "Node: the node is at its pod limit, so no guard protects its [drain](../operate/operations.md#drain-a-node). Move a pod away."
    KeyKept: "ConfigMap: a volume was purged, but its key is [kept](../backup/snapshots.md#what-is-never-deleted) for snapshots."
    KeyServiceUnusable, KeysRewrapped, RewrapFailed: "Controller: the state of the [key service](../operate/security.md#key-service), and of the keys that it wraps."
    RecoveryKeyNotRotated, RecoveryKeyRotated: "VolumeClass: the result of [rotating the recovery key](../operate/security.md#the-recovery-key)."
    RemovalWaits: "Guard pod: an [autoscaler](../operate/placement.md#karpenter-and-cluster-autoscaler) is removing the node, whose replicas must move first."
    ScheduleSlowed: "SnapshotSchedule: the schedule is [too frequent](../operate/tenants.md#schedules-and-events)."
    PruneFailed, ScheduleFailed: "SnapshotSchedule: pruning or a snapshot failed, or the schedule is invalid."
    SnapshotFailed, SnapshotWarning: "Snapshot, VolumeSnapshot, VolumeGroupSnapshot, or the condition of a SnapshotSchedule: the message gives the cause."
    SnapshotDeleted, SnapshotStored: "Snapshot, SnapshotSchedule: informational."
    Unreadable: "ConfigMap: a deleted volume's record is invalid, so its data is kept."
    DiskBusy: "Not an event: the node's response to a sidecar whose block-backed volume was flushed, but is still mounted."
