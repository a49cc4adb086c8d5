package s3

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/remora-storage/remora/tiering/bucket"
)

// MinIO has two requests that destroy a version although s3:DeleteObjectVersion is denied. They are sent to
// every server, because forks and proxies hide what a server is. Others reject or ignore the extensions.

const (
	versionHeader = "X-Amz-Version-Id"
	// unusedVersion is a well-formed version ID that no object has.
	unusedVersion = "00000000-0000-4000-8000-000000000001"
)

// checkExtensions tries both requests on the check's own object. It returns nil if it finds no flaw.
func (e *Endpoint) checkExtensions(ctx context.Context, key, version string) (*bucket.Protection, error) {
	replaced, err := e.checkReplacement(ctx, key, version)
	if err != nil {
		return nil, err
	}
	deleted, err := e.checkForcedDeletion(ctx, key, version)
	if deleted != nil && deleted.State == bucket.Unprotected {
		if replaced != nil && replaced.State == bucket.Unprotected {
			return unprotected(deleted.Detail+", and "+replaced.Detail, deleted.Fix+", and "+replaced.Fix), nil
		}
		return deleted, nil
	}
	return cmp.Or(replaced, deleted), err
}

// checkReplacement sends a PUT that names a version. Object Lock refuses that only until a period after the
// upload ends. A version that does not exist has no lock, so the second PUT tests only the permission.
func (e *Endpoint) checkReplacement(ctx context.Context, key, version string) (*bucket.Protection, error) {
	const fix = "deny s3:PutObject to these credentials if s3:versionid is set"
	refusals := []string{"AccessDenied", "InvalidArgument", "NoSuchVersion", "MethodNotAllowed", "NotImplemented"}
	for _, id := range []string{version, unusedVersion} {
		res, err := e.send(ctx, rawRequest{method: http.MethodPut, object: e.object(key),
			query: url.Values{"versionId": {id}}.Encode(), body: "replaced"})
		switch written := res.header.Get(versionHeader); {
		case err != nil:
			return nil, err
		case res.succeeded() && written == id:
			return unprotected("the credentials can overwrite old versions with a PUT that names a version", fix), nil
		case res.succeeded() && written != "" && written != nullVersion: // the parameter was ignored
		case slices.Contains(refusals, res.failure.Code):
		case res.failure.StatusCode > http.StatusBadRequest:
			return nil, e.explain(ctx, res.failure, bucket.Condition{})
		case id == unusedVersion || res.succeeded():
			return unknown("the credentials may be able to overwrite old versions: "+res.describe("a PUT that names a version"), fix), nil
		}
	}
	return nil, nil
}

// checkForcedDeletion sends a DELETE with the header that makes MinIO remove all versions below a prefix.
func (e *Endpoint) checkForcedDeletion(ctx context.Context, key, version string) (*bucket.Protection, error) {
	const fix = "use a bucket that was created with Object Lock, which needs no retention period"
	res, err := e.send(ctx, rawRequest{method: http.MethodDelete, object: e.object(key),
		header: http.Header{"X-Minio-Force-Delete": {"true"}}})
	switch {
	case err != nil:
		return nil, err
	case accessDenied(res.failure) || strings.Contains(res.failure.Message, "force-delete is forbidden"):
		return nil, nil
	case !res.succeeded():
		return nil, e.explain(ctx, res.failure, bucket.Condition{})
	}
	after, err := e.send(ctx, rawRequest{method: http.MethodHead, object: e.object(key),
		query: url.Values{"versionId": {version}}.Encode()})
	switch status := after.failure.StatusCode; {
	case err != nil:
		return nil, err
	case status == http.StatusNotFound:
		return unprotected("the credentials can delete all versions with the header x-minio-force-delete", fix), nil
	case after.succeeded():
		return nil, nil
	case status != http.StatusForbidden:
		return nil, e.explain(ctx, after.failure, bucket.Condition{})
	case res.header.Get("X-Amz-Delete-Marker") == "true": // Amazon S3 reads a version only with s3:GetObjectVersion
		return nil, nil
	}
	return unknown("the credentials may be able to delete all versions: a DELETE with x-minio-force-delete left no "+
		"delete marker, and the old version cannot be read", "allow s3:GetObjectVersion, so that the check can look for it"), nil
}

func (r rawResponse) describe(request string) string {
	return strings.TrimSpace(fmt.Sprintf("the server responded to %s with HTTP %d %s", request, r.failure.StatusCode, r.failure.Code))
}
