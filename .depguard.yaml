# Import rules, checked by `make lint`. They apply to all files except tests.
#
# depguard matches absolute file paths. The globs therefore list directory depths instead of ending
# in **, which would match every file of a clone below a directory such as /home/me/dev. Imports are
# matched by prefix; $ makes a match exact.

# Layers: each directory imports only itself and the layers below it (docs/architecture.md).

base:
  files: ["**/{api/v1alpha1,disk,telemetry,examples}/*.go",
    "**/{api/v1alpha1,internal}/*/*.go", "!**/internal/{authority,block,buckettest,dev,faulty,replication}/*.go",
    "!**/{cmd,sidecar,remote,replication,cluster,controller,node,tiering,store}/internal/**.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/
    - github.com/remora-storage/remora/disk
    - github.com/remora-storage/remora/internal/
  deny:
    github.com/remora-storage/remora/: import of a higher layer
    github.com/remora-storage/remora/internal/authority: import of a higher layer
    github.com/remora-storage/remora/internal/cluster: import of a higher layer
    github.com/remora-storage/remora/internal/dev: import of a higher layer
    github.com/remora-storage/remora/internal/replication: import of a higher layer
    github.com/remora-storage/remora/internal/block: import of a higher layer

volume:
  files: ["**/volume/*.go", "**/volume/*/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/api/
    - github.com/remora-storage/remora/volume
  deny:
    github.com/remora-storage/remora/: import of a higher layer

filesystem:
  files: ["**/cachefs/*.go", "**/cachefs/*/*.go", "**/cachefs/*/*/*.go", "**/cachefs/*/*/*/*.go",
    "**/block/*.go", "!$test"]
  listMode: lax
  allow:
    - github.com/remora-storage/remora/cachefs
    - github.com/remora-storage/remora/disk
    - github.com/remora-storage/remora/internal/
    - github.com/remora-storage/remora/telemetry
  deny:
    github.com/remora-storage/remora/: import of a higher layer
    github.com/remora-storage/remora/internal/authority: import of a higher layer
    github.com/remora-storage/remora/internal/cluster: import of a higher layer
    github.com/remora-storage/remora/internal/dev: import of a higher layer
    github.com/remora-storage/remora/internal/replication: import of a higher layer
    go.etcd.io/: the file system does not depend on Raft

webhook:
  files: ["**/webhook/*.go", "**/webhook/*/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/e2e: import of a higher layer
    github.com/remora-storage/remora/hack: import of a higher layer
    github.com/remora-storage/remora/cmd: import of a higher layer
    github.com/remora-storage/remora/internal/dev: import of a higher layer
    github.com/remora-storage/remora/internal/cluster: import of a higher layer
    github.com/remora-storage/remora/sidecar: import of a higher layer
    github.com/remora-storage/remora/internal/replication: import of a higher layer
    github.com/remora-storage/remora/tiering: import of a higher layer

tiering:
  files: ["**/tiering/*.go", "**/tiering/*/*.go", "**/tiering/*/*/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/e2e: import of a higher layer
    github.com/remora-storage/remora/hack: import of a higher layer
    github.com/remora-storage/remora/cmd: import of a higher layer
    github.com/remora-storage/remora/internal/dev: import of a higher layer
    github.com/remora-storage/remora/internal/cluster: import of a higher layer
    github.com/remora-storage/remora/sidecar: import of a higher layer
    github.com/remora-storage/remora/internal/replication: import of a higher layer

sidecar:
  files: ["**/sidecar/*.go", "**/sidecar/*/*.go", "**/sidecar/*/*/*.go", "**/sidecar/*/*/*/*.go",
    "**/sidecar/*/*/*/*/*.go", "**/internal/{authority,replication}/**.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/e2e: import of a higher layer
    github.com/remora-storage/remora/hack: import of a higher layer
    github.com/remora-storage/remora/cmd: import of a higher layer
    github.com/remora-storage/remora/internal/dev: import of a higher layer
    github.com/remora-storage/remora/internal/cluster: import of a higher layer

cluster:
  files: ["**/cluster/*.go", "**/cluster/*/*.go", "**/cluster/*/*/*.go", "**/cluster/*/*/*/*.go",
    "!**/{e2e,doctor}/cluster/**.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/e2e: import of a higher layer
    github.com/remora-storage/remora/hack: import of a higher layer
    github.com/remora-storage/remora/cmd: import of a higher layer
    github.com/remora-storage/remora/internal/dev: import of a higher layer

dev:
  files: ["**/dev/*.go", "**/dev/process/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/e2e: import of a higher layer
    github.com/remora-storage/remora/hack: import of a higher layer
    github.com/remora-storage/remora/cmd: import of a higher layer

cmd:
  files: ["**/cmd/*.go", "**/cmd/*/*.go", "**/cmd/*/*/*.go", "**/cmd/*/*/*/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/remora-storage/remora/e2e: import of a higher layer
    github.com/remora-storage/remora/hack: import of a higher layer

# Purity: the cores stay testable in simulation.

no-kubernetes:
  files: ["**/{cachefs,block,disk,aio,failstop,faultfs,telemetry}/*.go", "**/cachefs/*/*.go",
    "**/sidecar/{session,status}/**.go", "**/internal/replication/**.go",
    "**/tiering/{pack,catalogue,upload,restore,snapshot,browse,cold,ship,site,bucket}/*.go", "!$test"]
  listMode: lax
  deny:
    k8s.io/: the data path does not depend on Kubernetes
    sigs.k8s.io/: the data path does not depend on Kubernetes

no-direct-io:
  files: ["**/cachefs/*.go", "**/cachefs/{record,meta,seal,store}/*.go",
    "**/replication/{journal,consensus,members,wire,internal/flow}/*.go",
    "**/tiering/{pack,catalogue,upload,restore,snapshot,browse,cold,ship,site,bucket}/*.go", "!$test"]
  listMode: lax
  deny:
    os$: use package disk, so that faults can be injected
    net$: use the transport or bucket interface
    net/: use the transport or bucket interface
    github.com/minio/: only tiering/bucket/s3 sends S3 requests

no-files:
  files: ["**/replication/{transport,check}/*.go", "!$test"]
  listMode: lax
  deny:
    os$: use package disk, so that faults can be injected

no-clock:
  files: ["**/replication/{consensus,members,wire,internal/flow}/*.go", "!$test"]
  listMode: lax
  deny:
    time$: protocol logic counts ticks

# Libraries.

otel-sdk:
  files: ["$all", "!**/telemetry/*.go", "!$test"]
  listMode: lax
  deny:
    go.opentelemetry.io/otel/sdk: only telemetry imports the SDK
    go.opentelemetry.io/otel/exporters: only telemetry exports spans

libraries:
  files: ["$all", "!**/{admintest,replicationtest,planted,buckettest,supervisor,golden,baddisk}/*.go", "!$test"]
  listMode: lax
  deny:
    github.com/stretchr/testify: only for tests and test helpers
    github.com/pkg/errors: use errors and fmt.Errorf with %w
    github.com/cockroachdb/errors: use errors and fmt.Errorf with %w
    io/ioutil: use io and os

slog: # go-fuse requires a *log.Logger
  files: ["$all", "!**/sidecar/session/*.go", "!$test"]
  listMode: lax
  deny:
    log$: use log/slog
