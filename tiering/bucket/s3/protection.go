package s3

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"

	"github.com/remora-storage/remora/tiering/bucket"
)

// nullVersion is the version ID of an object that was written without versioning.
const nullVersion = "null"

// CheckProtection implements bucket.ProtectionChecker. A bucket is protected if all of this holds:
//
//  1. A new object gets a version ID.
//  2. The server denies the deletion of versions.
//  3. Neither of MinIO's extensions, a PUT with a version ID and a forced DELETE, destroys a version.
//  4. The server denies changes to the bucket's versioning, lifecycle rules and policy.
//  5. No part of the prefix is excluded from versioning.
//  6. The lifecycle rules archive nothing, expire no current object, and keep old versions for a number of
//     days, however many there are.
//
// Evidence against one of these makes the bucket unprotected, even if another is unknown.
func (e *Endpoint) CheckProtection(ctx context.Context) (bucket.Protection, error) {
	if e.location.google {
		return bucket.UncheckedStore(), nil
	}
	var result *bucket.Protection
	for _, check := range []func(context.Context) (*bucket.Protection, error){
		e.checkVersions, e.checkSettings, e.checkExclusions, e.checkLifecycle,
	} {
		found, err := check(ctx)
		if err != nil {
			return bucket.Protection{}, err
		} else if found != nil && found.State == bucket.Unprotected {
			return *found, nil
		}
		result = cmp.Or(result, found)
	}
	return *result, nil
}

func unprotected(detail, fix string) *bucket.Protection {
	return &bucket.Protection{State: bucket.Unprotected, Detail: detail, Fix: fix}
}

func unknown(detail, fix string) *bucket.Protection {
	return &bucket.Protection{State: bucket.ProtectionUnknown, Detail: detail, Fix: fix}
}

// accessDenied reports whether a policy has refused a request. Status 403 alone can also mean a wrong
// signature or clock.
func accessDenied(err error) bool { return minio.ToErrorResponse(err).Code == "AccessDenied" }

// checkVersions creates an object, and tries to destroy its version. It returns nil if it finds no flaw.
func (e *Endpoint) checkVersions(ctx context.Context) (*bucket.Protection, error) {
	const fix = "deny s3:DeleteObjectVersion to these credentials"
	key := "check/" + rand.Text() + "-version"
	created, err := e.client.PutObject(ctx, e.location.bucket, e.object(key), strings.NewReader(key), int64(len(key)), "", "",
		minio.PutObjectOptions{DisableContentSha256: true,
			UserMetadata: map[string]string{checksumHeader: encodeSum(bucket.Sum([]byte(key)))}})
	if err != nil {
		return nil, e.explain(ctx, err, bucket.Condition{})
	}
	if created.VersionID == "" || created.VersionID == nullVersion {
		_ = e.Delete(ctx, key) // Bucket.Check reports a failure to delete
		return unprotected("versioning is off, suspended or not supported, so overwritten and deleted objects are lost",
			"enable versioning on the bucket, or use a store that has it"), nil
	}
	remove := func(version string) error {
		return e.client.RemoveObject(ctx, e.location.bucket, e.object(key), minio.RemoveObjectOptions{VersionID: version})
	}
	refusal := remove(created.VersionID)
	if refusal == nil {
		return unprotected("the credentials can delete old versions", fix), nil
	}
	defer func() { _ = e.Delete(ctx, key) }()
	if err := e.explain(ctx, refusal, bucket.Condition{}); bucket.Temporary(err) {
		return nil, err
	}
	// Object Lock also refuses, but only until a period after the upload ends, and snapshots need older
	// packs. A version that does not exist has no lock, so its deletion tests only the permission.
	switch err := remove(nullVersion); {
	case accessDenied(err) && accessDenied(refusal):
		return e.checkExtensions(ctx, key, created.VersionID)
	case err == nil || minio.ToErrorResponse(err).StatusCode == http.StatusNotFound:
		return unprotected("the credentials can delete old versions once their Object Lock has expired", fix), nil
	case accessDenied(err):
		return nil, e.explain(ctx, refusal, bucket.Condition{})
	default:
		return nil, e.explain(ctx, err, bucket.Condition{})
	}
}

// checkSettings tests the permissions that would let the credentials lift the protection. It returns nil
// if it finds no flaw. S3 has no dry run, so each request has a body that no server can apply.
func (e *Endpoint) checkSettings(ctx context.Context) (*bucket.Protection, error) {
	for _, setting := range []struct{ name, action string }{
		{"lifecycle", "s3:PutLifecycleConfiguration"}, {"versioning", "s3:PutBucketVersioning"}, {"policy", "s3:PutBucketPolicy"},
	} {
		res, err := e.send(ctx, rawRequest{method: http.MethodPut, query: setting.name + "=",
			body: "<permission check by Remora; invalid on purpose"})
		if err != nil {
			return nil, err
		}
		response := res.failure
		if accessDenied(response) || response.StatusCode == http.StatusNotImplemented {
			continue
		}
		if response.StatusCode > http.StatusBadRequest {
			return nil, e.explain(ctx, response, bucket.Condition{})
		}
		// The server may have parsed the body before it checked the permission.
		return unknown(fmt.Sprintf("the credentials may be able to change the bucket's %s: the server responded to an "+
			"invalid request with HTTP %d %s instead of AccessDenied", setting.name, response.StatusCode, response.Code),
			"deny "+setting.action+" to these credentials"), nil
	}
	return nil, nil
}

// checkExclusions looks for prefixes that MinIO excludes from versioning. It returns nil if there are none.
func (e *Endpoint) checkExclusions(ctx context.Context) (*bucket.Protection, error) {
	settings, err := e.client.GetBucketVersioning(ctx, e.location.bucket)
	if accessDenied(err) {
		return unknown("the credentials cannot read the versioning settings, which may exclude some objects",
			"allow s3:GetBucketVersioning on the bucket"), nil
	} else if err != nil {
		return nil, e.explain(ctx, err, bucket.Condition{})
	}
	for _, excluded := range settings.ExcludedPrefixes {
		if literal, _, _ := strings.Cut(excluded.Prefix, "*"); overlaps(literal, e.location.prefix) {
			return unprotected(fmt.Sprintf("objects below %q are excluded from versioning", excluded.Prefix),
				"remove that prefix from the bucket's versioning settings"), nil
		}
	}
	return nil, nil
}

// overlaps reports whether a key can both start with scope and be in the directory prefix.
func overlaps(scope, prefix string) bool {
	if prefix != "" {
		prefix += "/"
	}
	return strings.HasPrefix(prefix, scope) || strings.HasPrefix(scope, prefix)
}

// lifecycleRule replaces the transitions of lifecycle.Rule, which has room for only one of each kind.
type lifecycleRule struct {
	lifecycle.Rule
	Current    []struct{ StorageClass string } `xml:"Transition"`
	Noncurrent []struct{ StorageClass string } `xml:"NoncurrentVersionTransition"`
}

// archive returns the storage class without immediate access to which the rule moves objects, or "".
func (r *lifecycleRule) archive() string {
	for _, to := range slices.Concat(r.Current, r.Noncurrent) {
		if class := strings.ToUpper(to.StorageClass); class == "GLACIER" || strings.Contains(class, "ARCHIVE") {
			return to.StorageClass
		}
	}
	return ""
}

// checkLifecycle returns the protection that the bucket's lifecycle rules leave, which is never nil.
func (e *Endpoint) checkLifecycle(ctx context.Context) (*bucket.Protection, error) {
	res, err := e.send(ctx, rawRequest{method: http.MethodGet, query: "lifecycle="})
	var rules struct {
		XMLName xml.Name        `xml:"LifecycleConfiguration"`
		All     []lifecycleRule `xml:"Rule"`
	}
	switch code := res.failure.Code; {
	case err != nil:
		return nil, err
	case code == "NoSuchLifecycleConfiguration" || code == "NotImplemented":
	case accessDenied(res.failure):
		return unknown("the credentials cannot read the lifecycle rules, which decide how long old versions are kept",
			"allow s3:GetLifecycleConfiguration on the bucket"), nil
	case !res.succeeded():
		return nil, e.explain(ctx, res.failure, bucket.Condition{})
	default:
		if err := xml.Unmarshal(res.body, &rules); err != nil {
			return nil, fmt.Errorf("parse the lifecycle rules: %w", err)
		}
	}
	return new(retentionOf(rules.All, e.location.prefix)), nil
}

// retentionOf returns the protection that lifecycle rules leave for the objects under a prefix. It
// assumes that filters for tags and sizes match.
func retentionOf(rules []lifecycleRule, prefix string) bucket.Protection {
	days := 0
	for _, r := range rules {
		scope := r.Prefix + r.RuleFilter.Prefix + r.RuleFilter.And.Prefix // at most one is set
		if r.Status != "Enabled" || !overlaps(scope, prefix) {
			continue
		}
		old := r.NoncurrentVersionExpiration
		if old.NoncurrentDays == 0 && old.NewerNoncurrentVersions > 0 || bool(r.Expiration.DeleteAll) ||
			!r.AllVersionsExpiration.IsNull() {
			return *unprotected(fmt.Sprintf("the lifecycle rule %q deletes versions regardless of when they were replaced", r.ID),
				"let the rule expire only noncurrent versions, and only by NoncurrentDays")
		}
		tagged := !r.RuleFilter.Tag.IsEmpty() || len(r.RuleFilter.And.Tags) > 0 // Remora tags no object
		if !tagged && (r.Expiration.Days > 0 || !r.Expiration.Date.IsZero()) {
			return *unprotected(fmt.Sprintf("the lifecycle rule %q expires current objects, which snapshots need for as long as "+
				"their content is unchanged", r.ID), "let the rule expire only noncurrent versions")
		}
		if class := r.archive(); class != "" && !tagged {
			return *unprotected(fmt.Sprintf("the lifecycle rule %q moves objects to the storage class %s, from which they "+
				"cannot be read", r.ID, class), "remove the transition, and copy the archived objects to a class with immediate access")
		}
		for _, limit := range []int{int(old.NoncurrentDays), r.DelMarkerExpiration.Days} {
			if limit > 0 && (days == 0 || limit < days) {
				days = limit
			}
		}
	}
	detail := "the credentials cannot destroy old versions, which no lifecycle rule expires"
	if days > 0 {
		detail = fmt.Sprintf("the credentials cannot destroy the last %d day(s)", days)
	}
	return bucket.Protection{State: bucket.Protected, Detail: detail}
}
