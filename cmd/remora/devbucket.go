package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/remora-storage/remora/dev"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/s3"
)

// devBucket returns the bucket of that URL, with the credentials of the environment; nil without a URL.
func devBucket(url string) (*dev.Bucket, error) {
	if url == "" {
		return nil, nil
	}
	end, err := s3.New(s3.FromEnvironment(os.Getenv, url))
	if err != nil {
		return nil, fmt.Errorf("--bucket: %w", err)
	}
	b := bucket.New(end, bucket.Config{Patience: time.Nanosecond}) // dev asks again by itself
	access := dev.BucketAccess{URL: url}
	if access.Variables, err = bucketEnvironment(os.Environ()); err != nil {
		return nil, fmt.Errorf("--bucket: %w", err)
	}
	check := func(ctx context.Context) (later bool, err error) {
		err = b.Check(ctx)
		return bucket.Temporary(err) || errors.Is(err, context.DeadlineExceeded), err
	}
	return &dev.Bucket{URL: end.String(), Access: access, Check: check, Objects: bucket.New(end, bucket.Config{})}, nil
}
