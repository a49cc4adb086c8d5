package azure

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"

	"github.com/remora-storage/remora/tiering/bucket"
)

const identityFix = "check the annotation azure.workload.identity/client-id of the keepers' service account, and the " +
	"federated credential of that identity"

var errNotAzure = fmt.Errorf("%w: the response is not from Azure Blob Storage; if this persists, check the endpoint and "+
	"any proxy in front of it", bucket.ErrUnavailable)

// explain maps an error of the SDK to a sentinel error of package bucket, and adds the fix if there is one.
func (e *Endpoint) explain(ctx context.Context, err error) error {
	if err == nil {
		return nil
	} else if ctx.Err() != nil {
		return ctx.Err()
	}
	if failed, ok := errors.AsType[*azidentity.AuthenticationFailedError](err); ok {
		kind := bucket.ErrDenied
		if r := failed.RawResponse; r == nil || r.StatusCode >= 500 || r.StatusCode == http.StatusTooManyRequests {
			kind = bucket.ErrUnavailable
		}
		return fmt.Errorf("%w: cannot get a token from Microsoft Entra ID: %.600s; %s", kind,
			strings.Join(strings.Fields(strings.ReplaceAll(failed.Error(), "----", "")), " "), identityFix)
	}
	if response, ok := errors.AsType[*azcore.ResponseError](err); ok {
		return e.responseError(response.StatusCode, bloberror.Code(response.ErrorCode))
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("%w: %w; set AWS_CA_BUNDLE to the CA of %s", bucket.ErrAddress, err, e.location.service)
	}
	return fmt.Errorf("%w: %w", bucket.ErrUnavailable, err)
}

// responseError relies on Azure's error code for every result that callers act on, because a proxy can
// produce the same HTTP status.
func (e *Endpoint) responseError(status int, code bloberror.Code) error {
	switch code {
	case bloberror.BlobNotFound:
		return bucket.ErrNotFound
	case bloberror.BlobAlreadyExists:
		return bucket.ErrExists
	case bloberror.ConditionNotMet:
		return bucket.ErrChanged
	case bloberror.ContainerNotFound, bloberror.ContainerBeingDeleted:
		return fmt.Errorf("%w: create the container %s, or correct the URL", bucket.ErrNoBucket, e.location.container)
	case bloberror.BlobArchived, bloberror.BlobBeingRehydrated:
		return fmt.Errorf("%w: the blob is in the archive tier, usually because of a lifecycle rule; remove the rule, and "+
			"rehydrate the blobs under %v", bucket.ErrDenied, e.location)
	case bloberror.ServerBusy:
		return fmt.Errorf("%w (%s)", bucket.ErrSlowDown, code)
	}
	switch {
	case code == "" && status < 500 && status != http.StatusForbidden:
		return fmt.Errorf("%w (HTTP %d)", errNotAzure, status)
	case status == http.StatusUnauthorized && e.cfg.Identity:
		return fmt.Errorf("%w (%s); if this persists, %s", bucket.ErrExpired, code, identityFix)
	case status == http.StatusForbidden && e.cfg.Identity:
		return fmt.Errorf("%w (%s); grant a role that can read, write and delete blobs in the container %s, and check the "+
			"account's firewall", bucket.ErrDenied, code, e.location.container)
	case status == http.StatusForbidden, status == http.StatusUnauthorized:
		return fmt.Errorf("%w (%s); %s, and check the account's firewall and this machine's clock", bucket.ErrDenied, code, e.cfg.CredentialsFix)
	case status == http.StatusTooManyRequests:
		return fmt.Errorf("%w (%s)", bucket.ErrSlowDown, code)
	case status >= 500, status == http.StatusRequestTimeout:
		return fmt.Errorf("%w (HTTP %d %s)", bucket.ErrUnavailable, status, code)
	}
	return fmt.Errorf("bucket request failed with HTTP %d, %s", status, code)
}
