package snapshot

import (
	"context"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/tiering/restore"
)

// Moment is the former name of FreezeHooks.
//
// Deprecated: use FreezeHooks.
type Moment = FreezeHooks

// Found is the former name of CreateReplica.
//
// Deprecated: use CreateReplica.
func Found(ctx context.Context, s *restore.Snapshot, p Place) (diskName string, id diskdir.ID, err error) {
	return CreateReplica(ctx, s, p)
}

// FoundIn is the former name of CreateReplicaIn.
//
// Deprecated: use CreateReplicaIn.
func FoundIn(ctx context.Context, s *restore.Snapshot, dir *diskdir.Dir, p Place, fsType string,
) (diskdir.ID, error) {
	return CreateReplicaIn(ctx, s, dir, p, fsType)
}
