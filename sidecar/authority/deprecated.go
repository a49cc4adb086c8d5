package authority

import "context"

// Desk is the former name of Handler.
//
// Deprecated: use Handler.
type Desk = Handler

// GroupDesk is the former name of ReplicaHandler.
//
// Deprecated: use ReplicaHandler.
type GroupDesk = ReplicaHandler

// BucketDesk is the former name of BucketHandler.
//
// Deprecated: use BucketHandler.
type BucketDesk = BucketHandler

// Answer is the former name of Dispatch.
//
// Deprecated: use Dispatch.
func Answer(ctx context.Context, d Handler, op string, line []byte) (any, error) {
	return Dispatch(ctx, d, op, line)
}
