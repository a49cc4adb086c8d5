package podsocket

import (
	"errors"
	"fmt"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// Op names an operation.
type Op string

// The operations, each with the types of its request and response.
const (
	OpNames        Op = "names"        // Envelope, podResponse
	OpGet          Op = "get"          // volumeRequest, volumeResponse
	OpUpdate       Op = "update"       // updateRequest, volumeResponse
	OpKey          Op = "key"          // volumeRequest, keyResponse
	OpWatch        Op = "watch"        // watchRequest, viewResponse
	OpReport       Op = "report"       // reportRequest, result
	OpContinue     Op = "continue"     // volumeRequest, result
	OpRelay        Op = "relay"        // Envelope, relayResponse
	OpBucket       Op = "bucket"       // bucketRequest, bucketResponse
	OpSourceKey    Op = "sourceKey"    // sourceKeyRequest, keyResponse
	OpSourceVolume Op = "sourceVolume" // sourceVolumeRequest, volumeResponse
	OpRestored     Op = "restored"     // restoredRequest, result
	OpRespond      Op = "respond"      // respondRequest, result
	OpBucketBudget Op = "bucketBudget" // budgetRequest, budgetResponse
	OpMayScrape    Op = "mayScrape"    // scrapeRequest, allowedResponse
	OpUsesClass    Op = "usesClass"    // usesClassRequest, allowedResponse
)

// Envelope holds the fields that every request has.
type Envelope struct {
	Op Op `json:"op"`
	Keeper
}

// request is the request of any operation.
type request interface{ isRequest() }

func (Envelope) isRequest() {}

type volumeRequest struct {
	Envelope
	Volume string `json:"volume,omitempty"`
}

type updateRequest struct {
	Envelope
	Object *v1alpha1.Volume `json:"object,omitempty"`
}

type watchRequest struct {
	Envelope
	Version string `json:"version,omitempty"`
}

type reportRequest struct {
	Envelope
	Report health.Process `json:"report,omitzero"`
}

type bucketRequest struct {
	Envelope
	Class string `json:"class,omitempty"`
}

type sourceKeyRequest struct {
	Envelope
	Volume string `json:"volume,omitempty"`
	Source Source `json:"source,omitzero"`
}

type sourceVolumeRequest struct {
	Envelope
	Volume string `json:"volume,omitempty"`
	From   string `json:"from,omitempty"`
}

type restoredRequest struct {
	Envelope
	Volume  string  `json:"volume,omitempty"`
	Outcome Outcome `json:"outcome,omitzero"`
}

type respondRequest struct {
	Envelope
	Response Response `json:"response,omitzero"`
}

type budgetRequest struct {
	Envelope
	Namespace string `json:"namespace,omitempty"`
}

type scrapeRequest struct {
	Envelope
	Bearer string `json:"bearer,omitempty"`
}

type usesClassRequest struct {
	Envelope
	Namespace string `json:"namespace,omitempty"`
	Class     string `json:"class,omitempty"`
}

type podResponse struct {
	result
	Names    map[string]string  `json:"names,omitempty"`
	KeepFree int64              `json:"keepFree,omitempty"`
	Lacks    []string           `json:"lacks,omitempty"`
	Claims   []Claim            `json:"claims,omitempty"`
	Workflow telemetry.Workflow `json:"workflow,omitzero"`
	Remote   []string           `json:"remote,omitempty"`
}

type volumeResponse struct {
	result
	Object *v1alpha1.Volume `json:"object,omitempty"`
}

type keyResponse struct {
	result
	Key []byte `json:"key,omitempty"`
}

type viewResponse struct {
	result
	View View `json:"view,omitzero"`
}

type relayResponse struct {
	result
	Relay identity.Access `json:"relay,omitzero"`
}

type bucketResponse struct {
	result
	Bucket Bucket `json:"bucket,omitzero"`
}

type budgetResponse struct {
	result
	Budget int64 `json:"budget,omitempty"`
}

type allowedResponse struct {
	result
	Allowed bool `json:"allowed,omitempty"`
}

// code classifies an error. A client treats an unknown code like codeUnavailable.
type code string

const (
	codeConflict    code = "conflict"
	codeNotFound    code = "notFound"
	codeRefused     code = "refused"
	codeUnavailable code = "later" // a temporary failure, such as an unreachable API server
)

// response is the response to any operation.
type response interface{ err() error }

// result holds the fields that every response has. Both are empty after a success.
type result struct {
	Code    code   `json:"wrong,omitempty"`
	Message string `json:"why,omitempty"`
}

func failure(err error) result {
	r := result{Code: codeUnavailable, Message: err.Error()}
	switch {
	case errors.Is(err, volume.ErrStaleGeneration):
		r.Code = codeConflict
	case errors.Is(err, volume.ErrNoSuchVolume):
		r.Code = codeNotFound
	case errors.Is(err, ErrRefused):
		r.Code = codeRefused
	}
	return r
}

// err is the inverse of failure.
func (r result) err() error {
	switch r.Code {
	case "":
		return nil
	case codeConflict:
		return fmt.Errorf("%w: %s", volume.ErrStaleGeneration, r.Message)
	case codeNotFound:
		return fmt.Errorf("%w: %s", volume.ErrNoSuchVolume, r.Message)
	case codeRefused:
		return fmt.Errorf("%w: %s", ErrRefused, strings.TrimPrefix(r.Message, ErrRefused.Error()+": "))
	}
	return errors.New(r.Message)
}
