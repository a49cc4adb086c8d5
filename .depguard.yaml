# Which package may import which, one list for each; `make arrows` checks them. A package may import those in its "allow", and any library that
# "deny" does not name. Tests may import more. A new package needs a list, or it fails "unlisted", and a row in docs/architecture.md.
#
# Files are matched against absolute paths, so a glob names one folder and ends in *.go: with ** at its end it would match
# everything in a clone at, say, /src/sidecar/remora. Packages are prefixes; $ ends an exact one.

api:
  files: ["**/api/v1alpha1/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "api does not know this room; see docs/architecture.md"

webhook/spec:
  files: ["**/webhook/spec/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/
    - github.com/remora-storage/remora/tiering/recoverykey$
    - github.com/remora-storage/remora/tiering/schedule$
    - github.com/remora-storage/remora/internal/timestamp$
  deny:
    github.com/remora-storage/remora/: "webhook/spec does not know this room; see docs/architecture.md"

webhook:
  files: ["**/webhook/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/
    - github.com/remora-storage/remora/webhook/spec$
  deny:
    github.com/remora-storage/remora/: "webhook does not know this room; see docs/architecture.md"

webhook/admission:
  files: ["**/webhook/admission/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/
    - github.com/remora-storage/remora/webhook$
    - github.com/remora-storage/remora/webhook/spec$
    - github.com/remora-storage/remora/telemetry$
    - github.com/remora-storage/remora/volume$
  deny:
    github.com/remora-storage/remora/: "webhook/admission does not know this room; see docs/architecture.md"

cachefs/record:
  files: ["**/cachefs/record/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "cachefs/record does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "the disk is reached through the file-system seam, package disk"
    net$: "the log and the file system do not know the network"
    net/: "the log and the file system do not know the network"
    go.etcd.io/: "the file system and the journal do not know Raft"

cachefs/meta:
  files: ["**/cachefs/meta/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
  deny:
    github.com/remora-storage/remora/: "cachefs/meta does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "the disk is reached through the file-system seam, package disk"
    net$: "the log and the file system do not know the network"
    net/: "the log and the file system do not know the network"
    go.etcd.io/: "the file system and the journal do not know Raft"

cachefs/seal:
  files: ["**/cachefs/seal/*.go", "**/cachefs/seal/sealfs/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/seal$
    - github.com/remora-storage/remora/cachefs/meta$
  deny:
    github.com/remora-storage/remora/: "cachefs/seal does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "the disk is reached through the file-system seam, package disk"
    net$: "the log and the file system do not know the network"
    net/: "the log and the file system do not know the network"
    go.etcd.io/: "the file system and the journal do not know Raft"

cachefs/store:
  files: ["**/cachefs/store/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/meta$
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/disk$
    - github.com/remora-storage/remora/cachefs/seal$
    - github.com/remora-storage/remora/cachefs/seal/sealfs$
  deny:
    github.com/remora-storage/remora/: "cachefs/store does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "the disk is reached through the file-system seam, package disk"
    net$: "the log and the file system do not know the network"
    net/: "the log and the file system do not know the network"
    go.etcd.io/: "the file system and the journal do not know Raft"

cachefs:
  files: ["**/cachefs/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/
    - github.com/remora-storage/remora/disk$
    - github.com/remora-storage/remora/telemetry$
  deny:
    github.com/remora-storage/remora/: "cachefs does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "the disk is reached through the file-system seam, package disk"
    net$: "the log and the file system do not know the network"
    net/: "the log and the file system do not know the network"
    go.etcd.io/: "the file system and the journal do not know Raft"

sidecar/replication/journal:
  files: ["**/sidecar/replication/journal/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/disk$
  deny:
    github.com/remora-storage/remora/: "sidecar/replication/journal does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "the disk is reached through the file-system seam, package disk"
    net$: "the log and the file system do not know the network"
    net/: "the log and the file system do not know the network"
    go.etcd.io/: "the file system and the journal do not know Raft"

sidecar/replication/diskdir:
  files: ["**/sidecar/replication/diskdir/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/store$
    - github.com/remora-storage/remora/disk$
  deny:
    github.com/remora-storage/remora/: "sidecar/replication/diskdir does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

sidecar/identity:
  files: ["**/sidecar/identity/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "sidecar/identity does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    net$: "certificates know no network"
    net/http: "certificates know no network"

sidecar/heap:
  files: ["**/sidecar/heap/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "sidecar/heap does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

sidecar/replication/transport:
  files: ["**/sidecar/replication/transport/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/sidecar/identity$
  deny:
    github.com/remora-storage/remora/: "sidecar/replication/transport does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "frames come and go, and nothing is kept on a disk"
    go.etcd.io/: "the transport does not know what it carries"

sidecar/replication/check:
  files: ["**/sidecar/replication/check/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/block$
    - github.com/remora-storage/remora/cachefs$
    - github.com/remora-storage/remora/cachefs/
    - github.com/remora-storage/remora/sidecar/replication/recovery$
    - github.com/remora-storage/remora/sidecar/replication/diskdir$
    - github.com/remora-storage/remora/sidecar/replication/journal$
    - github.com/remora-storage/remora/disk$
  deny:
    github.com/remora-storage/remora/: "sidecar/replication/check does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "a check changes nothing: the disk is reached through the overlay of the file-system seam"
    net$: "a check knows no network"

sidecar/replication/consensus:
  files: ["**/sidecar/replication/consensus/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
  deny:
    github.com/remora-storage/remora/: "the protocol core knows names of records only; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "the protocol core does no I/O"
    net$: "the protocol core does no I/O"
    net/: "the protocol core does no I/O"
    time$: "the protocol core has ticks, not a clock"

disk/failstop:
  files: ["**/disk/failstop/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/disk$
  deny:
    github.com/remora-storage/remora/: "disk/failstop does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

sidecar/replication/members:
  files: ["**/sidecar/replication/members/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/sidecar/replication/consensus$
  deny:
    github.com/remora-storage/remora/: "sidecar/replication/members does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "it does no I/O"
    net$: "it does no I/O"
    time$: "it has no clock"

sidecar/replication/wire:
  files: ["**/sidecar/replication/wire/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/seal$
    - github.com/remora-storage/remora/sidecar/replication/consensus$
    - github.com/remora-storage/remora/sidecar/replication/members$
  deny:
    github.com/remora-storage/remora/: "sidecar/replication/wire does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "it does no I/O"
    net$: "it does no I/O"
    time$: "it has no clock"

sidecar/replication/recovery:
  files: ["**/sidecar/replication/recovery/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/store$
    - github.com/remora-storage/remora/cachefs/seal$
    - github.com/remora-storage/remora/disk$
    - github.com/remora-storage/remora/sidecar/replication/diskdir$
    - github.com/remora-storage/remora/sidecar/replication/journal$
  deny:
    github.com/remora-storage/remora/: "sidecar/replication/recovery does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

sidecar/replication/local:
  files: ["**/sidecar/replication/local/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/store$
    - github.com/remora-storage/remora/cachefs/meta$
    - github.com/remora-storage/remora/cachefs/seal$
    - github.com/remora-storage/remora/disk$
    - github.com/remora-storage/remora/disk/failstop$
    - github.com/remora-storage/remora/sidecar/replication/consensus$
    - github.com/remora-storage/remora/sidecar/replication/diskdir$
    - github.com/remora-storage/remora/sidecar/replication/journal$
    - github.com/remora-storage/remora/sidecar/replication/members$
  deny:
    github.com/remora-storage/remora/: "sidecar/replication/local does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

sidecar/replication/recordlog:
  files: ["**/sidecar/replication/recordlog/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/store$
    - github.com/remora-storage/remora/telemetry$
    - github.com/remora-storage/remora/sidecar/replication/consensus$
    - github.com/remora-storage/remora/sidecar/replication/diskdir$
    - github.com/remora-storage/remora/sidecar/replication/journal$
    - github.com/remora-storage/remora/sidecar/replication/local$
    - github.com/remora-storage/remora/sidecar/replication/members$
    - github.com/remora-storage/remora/sidecar/replication/recovery$
    - github.com/remora-storage/remora/sidecar/replication/wire$
    - github.com/remora-storage/remora/sidecar/replication/internal/flow$
    - github.com/remora-storage/remora/sidecar/replication/internal/spool$
  deny:
    github.com/remora-storage/remora/: "sidecar/replication/recordlog does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

sidecar/replication/apply:
  files: ["**/sidecar/replication/apply/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/store$
    - github.com/remora-storage/remora/sidecar/replication/journal$
    - github.com/remora-storage/remora/sidecar/replication/local$
    - github.com/remora-storage/remora/sidecar/replication/recordlog$
    - github.com/remora-storage/remora/sidecar/replication/recovery$
  deny:
    github.com/remora-storage/remora/: "sidecar/replication/apply does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

sidecar/replication/catchup:
  files: ["**/sidecar/replication/catchup/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/store$
    - github.com/remora-storage/remora/cachefs/meta$
    - github.com/remora-storage/remora/sidecar/replication/apply$
    - github.com/remora-storage/remora/sidecar/replication/consensus$
    - github.com/remora-storage/remora/sidecar/replication/local$
    - github.com/remora-storage/remora/sidecar/replication/members$
    - github.com/remora-storage/remora/sidecar/replication/recordlog$
    - github.com/remora-storage/remora/sidecar/replication/wire$
    - github.com/remora-storage/remora/telemetry$
  deny:
    github.com/remora-storage/remora/: "sidecar/replication/catchup does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

sidecar/replication:
  files: ["**/sidecar/replication/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs$
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/store$
    - github.com/remora-storage/remora/sidecar/replication/
    - github.com/remora-storage/remora/telemetry$
    - github.com/remora-storage/remora/disk$
    - github.com/remora-storage/remora/disk/failstop$
    - github.com/remora-storage/remora/cachefs/meta$
    - github.com/remora-storage/remora/cachefs/seal$
  deny:
    github.com/remora-storage/remora/: "sidecar/replication does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

replicationtest:
  files: ["**/sidecar/replication/replicationtest/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs$
    - github.com/remora-storage/remora/cachefs/
    - github.com/remora-storage/remora/disk
    - github.com/remora-storage/remora/sidecar/replication$
    - github.com/remora-storage/remora/sidecar/replication/
  deny:
    github.com/remora-storage/remora/: "replicationtest does not know this room; see docs/architecture.md"

block:
  files: ["**/block/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/meta$
    - github.com/remora-storage/remora/internal/fsgroup$
  deny:
    github.com/remora-storage/remora/: "block does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

sidecar/session/holder:
  files: ["**/sidecar/session/holder/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/block$
  deny:
    github.com/remora-storage/remora/: "sidecar/session/holder does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

holdertest:
  files: ["**/sidecar/session/holder/holdertest/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/sidecar/session/holder$
  deny:
    github.com/remora-storage/remora/: "holdertest does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

sidecar/session:
  files: ["**/sidecar/session/*.go", "**/sidecar/session/rawfs/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs$
    - github.com/remora-storage/remora/cachefs/meta$
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/sidecar/session/
    - github.com/remora-storage/remora/telemetry$
  deny:
    github.com/remora-storage/remora/: "sidecar/session does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

sidecar/authority:
  files: ["**/sidecar/authority/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/
    - github.com/remora-storage/remora/sidecar/session/holder$
    - github.com/remora-storage/remora/volume/health$
    - github.com/remora-storage/remora/sidecar/identity$
  deny:
    github.com/remora-storage/remora/: "sidecar/authority does not know this room; see docs/architecture.md"

sidecar/status:
  files: ["**/sidecar/status/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "sidecar/status does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

sidecar:
  files: ["**/sidecar/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/block$
    - github.com/remora-storage/remora/api/
    - github.com/remora-storage/remora/webhook/spec$
    - github.com/remora-storage/remora/cachefs$
    - github.com/remora-storage/remora/cachefs/
    - github.com/remora-storage/remora/disk$
    - github.com/remora-storage/remora/sidecar/
    - github.com/remora-storage/remora/tiering/
    - github.com/remora-storage/remora/telemetry$
    - github.com/remora-storage/remora/volume$
    - github.com/remora-storage/remora/volume/health$
    - github.com/remora-storage/remora/internal/fsgroup$
  deny:
    github.com/remora-storage/remora/: "sidecar does not know this room; see docs/architecture.md"

node/host:
  files: ["**/node/host/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "node/host does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, node, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, node, dev and controllers only"

node/kube:
  files: ["**/node/kube/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/
    - github.com/remora-storage/remora/volume$
  deny:
    github.com/remora-storage/remora/: "node/kube does not know this room; see docs/architecture.md"

node:
  files: ["**/node/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/block$
    - github.com/remora-storage/remora/api/
    - github.com/remora-storage/remora/webhook/spec$
    - github.com/remora-storage/remora/sidecar/session/holder$
    - github.com/remora-storage/remora/sidecar/authority$
    - github.com/remora-storage/remora/node/
    - github.com/remora-storage/remora/volume$
    - github.com/remora-storage/remora/internal/fsgroup$
  deny:
    github.com/remora-storage/remora/: "node does not know this room; see docs/architecture.md"

dev:
  files: ["**/dev/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/
    - github.com/remora-storage/remora/webhook$
    - github.com/remora-storage/remora/webhook/spec$
    - github.com/remora-storage/remora/sidecar/session/holder$
    - github.com/remora-storage/remora/sidecar/authority$
    - github.com/remora-storage/remora/sidecar/identity$
    - github.com/remora-storage/remora/sidecar/status$
    - github.com/remora-storage/remora/examples$
    - github.com/remora-storage/remora/dev/process$
    - github.com/remora-storage/remora/volume$
    - github.com/remora-storage/remora/volume/placement$
    - github.com/remora-storage/remora/tiering/bucket$
    - github.com/remora-storage/remora/tiering/group$
    - github.com/remora-storage/remora/tiering/inventory$
    - github.com/remora-storage/remora/tiering/pack$
    - github.com/remora-storage/remora/tiering/resolve$
    - github.com/remora-storage/remora/tiering/schedule$
    - github.com/remora-storage/remora/disk$
  deny:
    github.com/remora-storage/remora/: "dev does not know this room; see docs/architecture.md"

dev/process:
  files: ["**/dev/process/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "dev/process does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

examples:
  files: ["**/examples/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "examples does not know this room; see docs/architecture.md"

tiering/pack:
  files: ["**/tiering/pack/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/meta$
    - github.com/remora-storage/remora/cachefs/seal$
  deny:
    github.com/remora-storage/remora/: "tiering/pack does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "a format is bytes: it opens no file"
    net$: "a format is bytes: it makes no request"
    net/: "a format is bytes: it makes no request"

tiering/catalogue:
  files: ["**/tiering/catalogue/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/seal$
    - github.com/remora-storage/remora/tiering/bucket$
    - github.com/remora-storage/remora/tiering/pack$
  deny:
    github.com/remora-storage/remora/: "tiering/catalogue does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "the disk is reached through the file-system seam, package disk"
    net$: "the bucket is reached through package bucket"
    net/: "the bucket is reached through package bucket"

tiering/upload:
  files: ["**/tiering/upload/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/meta$
    - github.com/remora-storage/remora/cachefs/seal$
    - github.com/remora-storage/remora/cachefs/store$
    - github.com/remora-storage/remora/disk$
    - github.com/remora-storage/remora/tiering/bucket$
    - github.com/remora-storage/remora/tiering/catalogue$
    - github.com/remora-storage/remora/tiering/pack$
  deny:
    github.com/remora-storage/remora/: "tiering/upload does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "the disk is reached through the file-system seam, package disk"
    net$: "the bucket is reached through package bucket"
    net/: "the bucket is reached through package bucket"

tiering/restore:
  files: ["**/tiering/restore/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/meta$
    - github.com/remora-storage/remora/cachefs/seal$
    - github.com/remora-storage/remora/cachefs/store$
    - github.com/remora-storage/remora/tiering/bucket$
    - github.com/remora-storage/remora/tiering/catalogue$
    - github.com/remora-storage/remora/tiering/pack$
  deny:
    github.com/remora-storage/remora/: "tiering/restore does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "the disk is reached through the file-system seam, package disk"
    net$: "the bucket is reached through package bucket"
    net/: "the bucket is reached through package bucket"

tiering/snapshot:
  files: ["**/tiering/snapshot/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs$
    - github.com/remora-storage/remora/cachefs/meta$
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/seal$
    - github.com/remora-storage/remora/cachefs/store$
    - github.com/remora-storage/remora/disk$
    - github.com/remora-storage/remora/sidecar/replication/diskdir$
    - github.com/remora-storage/remora/tiering/
    - github.com/remora-storage/remora/telemetry$
  deny:
    github.com/remora-storage/remora/: "tiering/snapshot does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "the disk is reached through the file-system seam, package disk"
    net$: "the bucket is reached through package bucket"
    net/: "the bucket is reached through package bucket"

tiering/browse:
  files: ["**/tiering/browse/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs$
    - github.com/remora-storage/remora/cachefs/meta$
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/seal$
    - github.com/remora-storage/remora/cachefs/store$
    - github.com/remora-storage/remora/tiering/catalogue$
    - github.com/remora-storage/remora/tiering/pack$
    - github.com/remora-storage/remora/tiering/restore$
    - github.com/remora-storage/remora/tiering/snapshot$
  deny:
    github.com/remora-storage/remora/: "tiering/browse does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "the disk is reached through the file-system seam, package disk"
    net$: "the bucket is reached through package bucket"
    net/: "the bucket is reached through package bucket"

tiering/cold:
  files: ["**/tiering/cold/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/meta$
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/seal$
    - github.com/remora-storage/remora/cachefs/store$
    - github.com/remora-storage/remora/disk$
    - github.com/remora-storage/remora/tiering/
  deny:
    github.com/remora-storage/remora/: "tiering/cold does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "the disk is reached through the file-system seam, package disk"
    net$: "the bucket is reached through package bucket"
    net/: "the bucket is reached through package bucket"

tiering/ship:
  files: ["**/tiering/ship/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/tiering/
  deny:
    github.com/remora-storage/remora/: "tiering/ship does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "the disk is reached through the file-system seam, package disk"
    net$: "the bucket is reached through package bucket"
    net/: "the bucket is reached through package bucket"

telemetry:
  files: ["**/telemetry/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "telemetry does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

telemetry/top:
  files: ["**/telemetry/top/*.go", "!$test"]
  listMode: strict
  allow: ["$gostd", github.com/remora-storage/remora/telemetry$]

telemetry/page:
  files: ["**/telemetry/page/*.go", "!$test"]
  listMode: strict
  allow:
    - $gostd
    - github.com/remora-storage/remora/sidecar/status$
    - github.com/remora-storage/remora/telemetry$
    - github.com/remora-storage/remora/telemetry/top$

telemetry/portforward:
  files: ["**/telemetry/portforward/*.go", "!$test"]
  listMode: strict
  allow:
    - $gostd
    - github.com/remora-storage/remora/sidecar/status$
    - github.com/remora-storage/remora/webhook$
    - k8s.io/

cmd/observe:
  files: ["**/cmd/observe/*.go", "!$test"]
  listMode: strict
  allow:
    - $gostd
    - github.com/remora-storage/remora/telemetry$
    - github.com/remora-storage/remora/telemetry/top$
    - github.com/remora-storage/remora/telemetry/page$
    - github.com/spf13/cobra
    - golang.org/x/term

doctor:
  files: ["**/doctor/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/node/host$
  deny:
    github.com/remora-storage/remora/: "doctor does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

doctor/cluster:
  files: ["**/doctor/cluster/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/doctor$
    - github.com/remora-storage/remora/node/host$
    - github.com/remora-storage/remora/webhook$
    - github.com/remora-storage/remora/webhook/spec$
  deny:
    github.com/remora-storage/remora/: "doctor/cluster does not know this room; see docs/architecture.md"

version:
  files: ["**/version/*.go", "!$test"]
  listMode: strict
  allow: ["$gostd"]

tiering/bucket:
  files: ["**/tiering/bucket/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "tiering/bucket does not know this room; see docs/architecture.md"
    github.com/minio/: "requests are made by tiering/bucket/s3"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    os$: "a bucket is not on a disk"
    net$: "requests are made by tiering/bucket/s3"
    net/: "requests are made by tiering/bucket/s3"

tiering/bucket/faulty:
  files: ["**/tiering/bucket/faulty/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/tiering/bucket$
  deny:
    github.com/remora-storage/remora/: "tiering/bucket/faulty does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

tiering/bucket/s3:
  files: ["**/tiering/bucket/s3/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/tiering/bucket$
  deny:
    github.com/remora-storage/remora/: "tiering/bucket/s3 does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

tiering/bucket/observed:
  files: ["**/tiering/bucket/observed/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/tiering/bucket$
    - github.com/remora-storage/remora/telemetry$
  deny:
    github.com/remora-storage/remora/: "tiering/bucket/observed does not know this room; see docs/architecture.md"

tiering/bucket/buckettest:
  files: ["**/tiering/bucket/buckettest/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/tiering/bucket$
  deny:
    github.com/remora-storage/remora/: "a bucket is checked without knowing which one it is; see docs/architecture.md"

tiering/bucket/gateway:
  files: ["**/tiering/bucket/gateway/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "a gateway is a program of others, and knows nothing of Remora; see docs/architecture.md"

tiering/bucket/gateway/with-bucket:
  files: ["**/tiering/bucket/gateway/with-bucket/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/e2e/cluster/binaries$
    - github.com/remora-storage/remora/tiering/bucket/gateway$
  deny:
    github.com/remora-storage/remora/: "a gateway is a program of others, and knows nothing of Remora; see docs/architecture.md"

disk:
  files: ["**/disk/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "disk does not know this room; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

disk/faultfs:
  files: ["**/disk/faultfs/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/disk$
  deny:
    github.com/remora-storage/remora/: "disk/faultfs does not know this room; see docs/architecture.md"

cmd:
  files: ["**/cmd/remora/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/block$
    - github.com/remora-storage/remora/api/
    - github.com/remora-storage/remora/webhook$
    - github.com/remora-storage/remora/webhook/
    - github.com/remora-storage/remora/dev$
    - github.com/remora-storage/remora/node$
    - github.com/remora-storage/remora/node/kube$
    - github.com/remora-storage/remora/cachefs$
    - github.com/remora-storage/remora/cachefs/
    - github.com/remora-storage/remora/sidecar$
    - github.com/remora-storage/remora/sidecar/
    - github.com/remora-storage/remora/tiering/
    - github.com/remora-storage/remora/telemetry/page$
    - github.com/remora-storage/remora/cmd/observe$
    - github.com/remora-storage/remora/telemetry$
    - github.com/remora-storage/remora/version$
    - github.com/remora-storage/remora/doctor$
    - github.com/remora-storage/remora/disk$
    - github.com/remora-storage/remora/examples$
    - github.com/remora-storage/remora/keeper$
    - github.com/remora-storage/remora/cmd/groupflags$
    - github.com/remora-storage/remora/internal/bucketrepair$
    - github.com/remora-storage/remora/internal/fsgroup$
    - github.com/remora-storage/remora/internal/timestamp$
  deny:
    github.com/remora-storage/remora/: "cmd does not know this room; see docs/architecture.md"

cmd/remora-cluster:
  files: ["**/cmd/remora-cluster/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/block$
    - github.com/remora-storage/remora/api/
    - github.com/remora-storage/remora/webhook$
    - github.com/remora-storage/remora/webhook/
    - github.com/remora-storage/remora/dev$
    - github.com/remora-storage/remora/node$
    - github.com/remora-storage/remora/node/kube$
    - github.com/remora-storage/remora/cachefs$
    - github.com/remora-storage/remora/cachefs/
    - github.com/remora-storage/remora/sidecar$
    - github.com/remora-storage/remora/sidecar/
    - github.com/remora-storage/remora/telemetry$
    - github.com/remora-storage/remora/version$
    - github.com/remora-storage/remora/doctor$
    - github.com/remora-storage/remora/doctor/cluster$
    - github.com/remora-storage/remora/cmd/observe$
    - github.com/remora-storage/remora/telemetry/portforward$
    - github.com/remora-storage/remora/disk$
    - github.com/remora-storage/remora/examples$
    - github.com/remora-storage/remora/admin$
    - github.com/remora-storage/remora/controller$
    - github.com/remora-storage/remora/controller/rules$
    - github.com/remora-storage/remora/volume/health$
    - github.com/remora-storage/remora/cmd/groupflags$
  deny:
    github.com/remora-storage/remora/: "cmd does not know this room; see docs/architecture.md"

cmd/remora-init:
  files: ["**/cmd/remora-init/*.go", "!$test"]
  listMode: strict
  allow: ["$gostd"]

manifests:
  files: ["**/manifests/image/*.go", "**/manifests/image/build/*.go", "**/manifests/programs/*.go", "**/manifests/release/*.go", "**/manifests/chart/generate/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/manifests/image$
    - github.com/remora-storage/remora/manifests/programs$
  deny:
    github.com/remora-storage/remora/: "an image holds the program and knows nothing of it; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

e2e/cluster:
  files: ["**/e2e/cluster/*.go", "**/e2e/cluster/apiserver/*.go", "**/e2e/cluster/binaries/*.go", "**/e2e/cluster/binaries/build/*.go", "**/e2e/cluster/pki/*.go", "**/e2e/cluster/pause/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/e2e/cluster/
    - github.com/remora-storage/remora/manifests/image$
  deny:
    github.com/remora-storage/remora/: "a cluster knows nothing of Remora; see docs/architecture.md"
    k8s.io/: "Kubernetes is built as programs, in the module e2e/cluster/kube, and not linked"
    sigs.k8s.io/: "Kubernetes is built as programs, in the module e2e/cluster/kube, and not linked"

e2e:
  files: ["**/e2e/*.go", "**/e2e/bench/*.go", "**/e2e/bench/commit/*.go", "**/e2e/bench/floor/*.go", "**/e2e/bench/quorum/*.go", "**/e2e/conformance/*.go", "**/e2e/fsx/*.go", "**/e2e/interface/*.go", "**/e2e/kernels/*.go", "**/e2e/planted/*.go", "**/e2e/powercut/*.go", "**/e2e/readme/*.go", "**/e2e/testreport/*.go", "**/e2e/supervisor/*.go", "**/e2e/kube/*.go", "**/e2e/kube/tools/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/e2e/bench/floor$
    - github.com/remora-storage/remora/e2e/bench/quorum$
    - github.com/remora-storage/remora/internal/longtest$
  deny:
    github.com/remora-storage/remora/: "the binary is tested from outside; see docs/architecture.md"
    k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"
    sigs.k8s.io/: "Kubernetes is known to api, webhook, authority, dev and controllers only"

docs:
  files: ["**/docs/generate/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/node$
    - github.com/remora-storage/remora/sidecar$
    - github.com/remora-storage/remora/telemetry$
    - github.com/remora-storage/remora/tiering/bucket/observed$
    - github.com/remora-storage/remora/tiering/cold$
    - github.com/remora-storage/remora/tiering/ship$
    - github.com/remora-storage/remora/version$
    - github.com/remora-storage/remora/webhook/admission$
    - github.com/remora-storage/remora/controller$
    - github.com/remora-storage/remora/keeper$
    - github.com/remora-storage/remora/tiering/snapshot$
  deny:
    github.com/remora-storage/remora/: "docs does not know this room; see docs/architecture.md"

# --- rules for every room -----------------------------------------------------------------------------------------------

otel-sdk:
  files: ["$all", "!**/telemetry/*.go", "!$test"]
  listMode: lax
  deny:
    go.opentelemetry.io/otel/sdk: "only telemetry imports the SDK; libraries use the API"
    go.opentelemetry.io/otel/exporters: "only telemetry exports"

libraries: # replicationtest, planted, buckettest and supervisor are for tests only
  files: ["$all", "!**/sidecar/replication/replicationtest/*.go", "!**/e2e/planted/*.go", "!**/tiering/bucket/buckettest/*.go", "!**/e2e/supervisor/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/stretchr/testify: "tests only"
    github.com/pkg/errors: "errors and fmt.Errorf with %w"
    github.com/cockroachdb/errors: "errors and fmt.Errorf with %w"
    io/ioutil: "io and os"

slog: # but for go-fuse, which takes a *log.Logger
  files: ["$all", "!**/sidecar/session/*.go", "!$test"]
  listMode: lax
  deny:
    log$: "log/slog, from Config"

api/v1alpha1/definition:
  files: ["**/api/v1alpha1/definition/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/v1alpha1$
  deny:
    github.com/remora-storage/remora/: "api/v1alpha1/definition does not know this room; see docs/architecture.md"

volume:
  files: ["**/volume/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/v1alpha1$
    - github.com/remora-storage/remora/sidecar/status$
  deny:
    github.com/remora-storage/remora/: "volume does not know this room; see docs/architecture.md"

volume/health:
  files: ["**/volume/health/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/v1alpha1$
    - github.com/remora-storage/remora/sidecar/status$
  deny:
    github.com/remora-storage/remora/: "volume/health does not know this room; see docs/architecture.md"

volume/placement:
  files: ["**/volume/placement/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "volume/placement does not know this room; see docs/architecture.md"

node/ledger:
  files: ["**/node/ledger/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/v1alpha1$
    - github.com/remora-storage/remora/node/kube$
    - github.com/remora-storage/remora/sidecar/authority$
    - github.com/remora-storage/remora/volume$
  deny:
    github.com/remora-storage/remora/: "node/ledger does not know this room; see docs/architecture.md"

node/copies:
  files: ["**/node/copies/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/v1alpha1$
    - github.com/remora-storage/remora/node/kube$
    - github.com/remora-storage/remora/node/ledger$
    - github.com/remora-storage/remora/sidecar/authority$
    - github.com/remora-storage/remora/sidecar/identity$
    - github.com/remora-storage/remora/sidecar/session/holder$
    - github.com/remora-storage/remora/sidecar/status$
    - github.com/remora-storage/remora/volume$
    - github.com/remora-storage/remora/volume/health$
    - github.com/remora-storage/remora/tiering/bucket/relay$
    - github.com/remora-storage/remora/tiering/recoverykey$
    - github.com/remora-storage/remora/disk$
  deny:
    github.com/remora-storage/remora/: "node/copies does not know this room; see docs/architecture.md"

api/v1alpha1/definition/snapshots:
  files: ["**/api/v1alpha1/definition/snapshots/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/v1alpha1$
  deny:
    github.com/remora-storage/remora/: "api/v1alpha1/definition/snapshots does not know this room; see docs/architecture.md"

tiering/group:
  files: ["**/tiering/group/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/v1alpha1$
    - github.com/remora-storage/remora/tiering/bucket$
    - github.com/remora-storage/remora/tiering/catalogue$
    - github.com/remora-storage/remora/tiering/inventory$
    - github.com/remora-storage/remora/tiering/pack$
    - github.com/remora-storage/remora/webhook/spec$
  deny:
    github.com/remora-storage/remora/: "tiering/group does not know this room; see docs/architecture.md"

tiering/inventory:
  files: ["**/tiering/inventory/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/seal$
    - github.com/remora-storage/remora/tiering/bucket$
    - github.com/remora-storage/remora/tiering/catalogue$
    - github.com/remora-storage/remora/tiering/pack$
    - github.com/remora-storage/remora/tiering/recoverykey$
    - github.com/remora-storage/remora/tiering/schedule$
  deny:
    github.com/remora-storage/remora/: "tiering/inventory does not know this room; see docs/architecture.md"

tiering/resolve:
  files: ["**/tiering/resolve/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/tiering/catalogue$
    - github.com/remora-storage/remora/tiering/inventory$
    - github.com/remora-storage/remora/tiering/pack$
    - github.com/remora-storage/remora/tiering/restore$
    - github.com/remora-storage/remora/webhook/spec$
  deny:
    github.com/remora-storage/remora/: "tiering/resolve does not know this room; see docs/architecture.md"

tiering/schedule:
  files: ["**/tiering/schedule/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "tiering/schedule does not know this room; see docs/architecture.md"

tiering/recoverykey:
  files: ["**/tiering/recoverykey/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "tiering/recoverykey does not know this room; see docs/architecture.md"

tiering/bucket/relay:
  files: ["**/tiering/bucket/relay/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/sidecar/identity$
    - github.com/remora-storage/remora/tiering/bucket$
  deny:
    github.com/remora-storage/remora/: "tiering/bucket/relay does not know this room; see docs/architecture.md"

cmd/groupflags:
  files: ["**/cmd/groupflags/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/v1alpha1$
    - github.com/remora-storage/remora/webhook/spec$
  deny:
    github.com/remora-storage/remora/: "cmd/groupflags does not know this room; see docs/architecture.md"

controller/snapshots:
  files: ["**/controller/snapshots/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/v1alpha1$
    - github.com/remora-storage/remora/cachefs/seal$
    - github.com/remora-storage/remora/controller/rules$
    - github.com/remora-storage/remora/sidecar/authority$
    - github.com/remora-storage/remora/sidecar/identity$
    - github.com/remora-storage/remora/telemetry$
    - github.com/remora-storage/remora/tiering/bucket$
    - github.com/remora-storage/remora/tiering/bucket/relay$
    - github.com/remora-storage/remora/tiering/catalogue$
    - github.com/remora-storage/remora/tiering/group$
    - github.com/remora-storage/remora/tiering/inventory$
    - github.com/remora-storage/remora/tiering/pack$
    - github.com/remora-storage/remora/tiering/recoverykey$
    - github.com/remora-storage/remora/tiering/schedule$
    - github.com/remora-storage/remora/volume$
    - github.com/remora-storage/remora/volume/health$
    - github.com/remora-storage/remora/webhook/spec$
  deny:
    github.com/remora-storage/remora/: "controller/snapshots does not know this room; see docs/architecture.md"

keeper:
  files: ["**/keeper/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/sidecar/authority$
    - github.com/remora-storage/remora/sidecar/session/holder$
    - github.com/remora-storage/remora/volume/health$
    - github.com/remora-storage/remora/sidecar/identity$
    - github.com/remora-storage/remora/tiering/bucket$
    - github.com/remora-storage/remora/tiering/bucket/relay$
    - github.com/remora-storage/remora/tiering/bucket/s3$
  deny:
    github.com/remora-storage/remora/: "keeper does not know this room; see docs/architecture.md"

controller:
  files: ["**/controller/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/v1alpha1$
    - github.com/remora-storage/remora/controller/rules$
    - github.com/remora-storage/remora/sidecar/identity$
    - github.com/remora-storage/remora/telemetry$
    - github.com/remora-storage/remora/volume$
    - github.com/remora-storage/remora/volume/health$
    - github.com/remora-storage/remora/webhook/spec$
    - github.com/remora-storage/remora/controller/snapshots$
  deny:
    github.com/remora-storage/remora/: "controller does not know this room; see docs/architecture.md"

controller/rules:
  files: ["**/controller/rules/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/v1alpha1$
    - github.com/remora-storage/remora/sidecar/status$
    - github.com/remora-storage/remora/volume$
    - github.com/remora-storage/remora/volume/health$
    - github.com/remora-storage/remora/volume/placement$
    - github.com/remora-storage/remora/webhook$
    - github.com/remora-storage/remora/webhook/spec$
  deny:
    github.com/remora-storage/remora/: "controller/rules does not know this room; see docs/architecture.md"

admin:
  files: ["**/admin/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/v1alpha1$
    - github.com/remora-storage/remora/controller$
    - github.com/remora-storage/remora/controller/rules$
    - github.com/remora-storage/remora/doctor$
    - github.com/remora-storage/remora/sidecar/identity$
    - github.com/remora-storage/remora/sidecar/status$
    - github.com/remora-storage/remora/volume$
    - github.com/remora-storage/remora/volume/health$
  deny:
    github.com/remora-storage/remora/: "admin does not know this room; see docs/architecture.md"

volume/volumetest:
  files: ["**/volume/volumetest/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/v1alpha1$
    - github.com/remora-storage/remora/node/kube$
    - github.com/remora-storage/remora/volume$
  deny:
    github.com/remora-storage/remora/: "volume/volumetest does not know this room; see docs/architecture.md"

internal/bucketrepair:
  files: ["**/internal/bucketrepair/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs/record$
    - github.com/remora-storage/remora/cachefs/seal$
    - github.com/remora-storage/remora/tiering/bucket$
    - github.com/remora-storage/remora/tiering/catalogue$
    - github.com/remora-storage/remora/tiering/inventory$
    - github.com/remora-storage/remora/tiering/pack$
  deny:
    github.com/remora-storage/remora/: "internal/bucketrepair may not import this package; see docs/architecture.md"

internal/fsgroup:
  files: ["**/internal/fsgroup/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "internal/fsgroup may not import this package; see docs/architecture.md"

internal/longtest:
  files: ["**/internal/longtest/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "internal/longtest may not import this package; see docs/architecture.md"

internal/timestamp:
  files: ["**/internal/timestamp/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "internal/timestamp may not import this package; see docs/architecture.md"

sidecar/replication/check/checktest:
  files: ["**/sidecar/replication/check/checktest/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/disk$
    - github.com/remora-storage/remora/disk/faultfs$
    - github.com/remora-storage/remora/sidecar/replication/check$
  deny:
    github.com/remora-storage/remora/: "sidecar/replication/check/checktest may not import this package; see docs/architecture.md"

sidecar/replication/internal/flow:
  files: ["**/sidecar/replication/internal/flow/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/: "sidecar/replication/internal/flow may not import this package; see docs/architecture.md"
    os$: "it does no I/O"
    time$: "it has no clock"

sidecar/replication/internal/spool:
  files: ["**/sidecar/replication/internal/spool/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/disk$
  deny:
    github.com/remora-storage/remora/: "sidecar/replication/internal/spool may not import this package; see docs/architecture.md"

unlisted:
  files:
    - "$all"
    - "!$test"
    - "!**/api/v1alpha1/*.go"
    - "!**/sidecar/replication/internal/spool/*.go"
    - "!**/sidecar/replication/internal/flow/*.go"
    - "!**/sidecar/replication/check/checktest/*.go"
    - "!**/internal/timestamp/*.go"
    - "!**/internal/longtest/*.go"
    - "!**/internal/fsgroup/*.go"
    - "!**/internal/bucketrepair/*.go"
    - "!**/api/v1alpha1/definition/*.go"
    - "!**/volume/*.go"
    - "!**/volume/health/*.go"
    - "!**/volume/placement/*.go"
    - "!**/node/ledger/*.go"
    - "!**/node/copies/*.go"
    - "!**/api/v1alpha1/definition/snapshots/*.go"
    - "!**/tiering/group/*.go"
    - "!**/tiering/inventory/*.go"
    - "!**/tiering/resolve/*.go"
    - "!**/tiering/schedule/*.go"
    - "!**/tiering/recoverykey/*.go"
    - "!**/tiering/bucket/relay/*.go"
    - "!**/cmd/groupflags/*.go"
    - "!**/controller/snapshots/*.go"
    - "!**/keeper/*.go"
    - "!**/controller/*.go"
    - "!**/controller/rules/*.go"
    - "!**/admin/*.go"
    - "!**/volume/volumetest/*.go"
    - "!**/webhook/spec/*.go"
    - "!**/webhook/*.go"
    - "!**/webhook/admission/*.go"
    - "!**/cachefs/record/*.go"
    - "!**/cachefs/meta/*.go"
    - "!**/cachefs/seal/*.go"
    - "!**/cachefs/seal/sealfs/*.go"
    - "!**/cachefs/store/*.go"
    - "!**/cachefs/*.go"
    - "!**/block/*.go"
    - "!**/sidecar/replication/consensus/*.go"
    - "!**/disk/failstop/*.go"
    - "!**/sidecar/replication/members/*.go"
    - "!**/sidecar/replication/wire/*.go"
    - "!**/sidecar/replication/recovery/*.go"
    - "!**/sidecar/replication/local/*.go"
    - "!**/sidecar/replication/recordlog/*.go"
    - "!**/sidecar/replication/apply/*.go"
    - "!**/sidecar/replication/catchup/*.go"
    - "!**/sidecar/identity/*.go"
    - "!**/sidecar/heap/*.go"
    - "!**/sidecar/replication/transport/*.go"
    - "!**/sidecar/replication/journal/*.go"
    - "!**/sidecar/replication/diskdir/*.go"
    - "!**/sidecar/replication/replicationtest/*.go"
    - "!**/sidecar/replication/check/*.go"
    - "!**/sidecar/replication/*.go"
    - "!**/sidecar/session/holder/*.go"
    - "!**/sidecar/session/holder/holdertest/*.go"
    - "!**/sidecar/session/*.go"
    - "!**/sidecar/session/rawfs/*.go"
    - "!**/sidecar/authority/*.go"
    - "!**/sidecar/status/*.go"
    - "!**/sidecar/*.go"
    - "!**/node/*.go"
    - "!**/node/host/*.go"
    - "!**/node/kube/*.go"
    - "!**/dev/*.go"
    - "!**/dev/process/*.go"
    - "!**/examples/*.go"
    - "!**/tiering/pack/*.go"
    - "!**/tiering/catalogue/*.go"
    - "!**/tiering/snapshot/*.go"
    - "!**/tiering/cold/*.go"
    - "!**/tiering/browse/*.go"
    - "!**/tiering/ship/*.go"
    - "!**/tiering/upload/*.go"
    - "!**/tiering/restore/*.go"
    - "!**/telemetry/*.go"
    - "!**/telemetry/top/*.go"
    - "!**/telemetry/page/*.go"
    - "!**/telemetry/portforward/*.go"
    - "!**/cmd/observe/*.go"
    - "!**/version/*.go"
    - "!**/doctor/*.go"
    - "!**/doctor/cluster/*.go"
    - "!**/tiering/bucket/*.go"
    - "!**/tiering/bucket/faulty/*.go"
    - "!**/tiering/bucket/s3/*.go"
    - "!**/tiering/bucket/observed/*.go"
    - "!**/tiering/bucket/buckettest/*.go"
    - "!**/tiering/bucket/gateway/*.go"
    - "!**/tiering/bucket/gateway/with-bucket/*.go"
    - "!**/disk/*.go"
    - "!**/disk/faultfs/*.go"
    - "!**/cmd/remora/*.go"
    - "!**/cmd/remora-cluster/*.go"
    - "!**/cmd/remora-init/*.go"
    - "!**/e2e/*.go"
    - "!**/e2e/bench/*.go"
    - "!**/e2e/bench/floor/*.go"
    - "!**/e2e/bench/commit/*.go"
    - "!**/e2e/bench/quorum/*.go"
    - "!**/e2e/conformance/*.go"
    - "!**/e2e/fsx/*.go"
    - "!**/e2e/kernels/*.go"
    - "!**/e2e/interface/*.go"
    - "!**/e2e/powercut/*.go"
    - "!**/e2e/readme/*.go"
    - "!**/e2e/testreport/*.go"
    - "!**/e2e/planted/*.go"
    - "!**/e2e/supervisor/*.go"
    - "!**/e2e/kube/*.go"
    - "!**/e2e/kube/tools/*.go"
    - "!**/e2e/cluster/*.go"
    - "!**/e2e/cluster/apiserver/*.go"
    - "!**/e2e/cluster/binaries/*.go"
    - "!**/e2e/cluster/binaries/build/*.go"
    - "!**/e2e/cluster/pki/*.go"
    - "!**/e2e/cluster/pause/*.go"
    - "!**/manifests/image/*.go"
    - "!**/manifests/image/build/*.go"
    - "!**/manifests/programs/*.go"
    - "!**/manifests/release/*.go"
    - "!**/manifests/chart/generate/*.go"
    - "!**/docs/generate/*.go"
  listMode: strict
  allow: ["no package at all: this one has no list in .depguard.yaml"]
