package authority

import "github.com/remora-storage/remora/sidecar/podsocket"

// Types of the node plugin's protocol.
//
// Deprecated: use package podsocket.
type (
	Assigned       = podsocket.Assigned
	Bucket         = podsocket.Bucket
	BucketHandler  = podsocket.BucketHandler
	Claim          = podsocket.Claim
	Handler        = podsocket.Handler
	Keeper         = podsocket.Keeper
	KeeperHandler  = podsocket.KeeperHandler
	Outcome        = podsocket.Outcome
	Pod            = podsocket.Pod
	ReplicaHandler = podsocket.ReplicaHandler
	Request        = podsocket.Request
	Response       = podsocket.Response
	Source         = podsocket.Source
	View           = podsocket.View
	Node           = podsocket.Client
	Desk           = podsocket.Handler
	GroupDesk      = podsocket.ReplicaHandler
	BucketDesk     = podsocket.BucketHandler
)

// Paths of the keeper socket.
//
// Deprecated: use package podsocket.
const (
	KeeperDir    = podsocket.KeeperDir
	KeeperSocket = podsocket.KeeperSocket
	KeeperSecret = podsocket.KeeperSecret
)

// Functions and errors of the node plugin's protocol.
//
// Deprecated: use package podsocket.
var (
	ErrRefused  = podsocket.ErrRefused
	Dispatch    = podsocket.Dispatch
	KeeperToken = podsocket.KeeperToken
	NewClaim    = podsocket.NewClaim
	Answer      = podsocket.Dispatch
)
