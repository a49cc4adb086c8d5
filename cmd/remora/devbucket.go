package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/connect"
	"github.com/remora-storage/remora/tiering/bucket/emulated"
)

// devBucket opens the bucket at url with credentials from the environment. It returns nil if url is
// empty.
func devBucket(url string) (*dev.Bucket, error) {
	if url == "" {
		return nil, nil
	}
	end, err := connect.Open(connect.FromEnvironment(os.Getenv, url))
	if err != nil {
		return nil, fmt.Errorf("--bucket: %w", err)
	}
	store := emulated.New(end)
	// Disable retries, because the supervisor repeats the check itself.
	b := bucket.New(store, bucket.Config{Patience: time.Nanosecond})
	access := dev.BucketAccess{URL: url}
	if access.Variables, err = bucketEnvironment(os.Environ()); err != nil {
		return nil, fmt.Errorf("--bucket: %w", err)
	}
	check := func(ctx context.Context) (later bool, err error) {
		err = b.Check(ctx)
		return bucket.Temporary(err) || errors.Is(err, context.DeadlineExceeded), err
	}
	return &dev.Bucket{URL: end.String(), Access: access, Check: check, Objects: bucket.New(store, bucket.Config{})}, nil
}
