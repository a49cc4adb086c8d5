package faulty

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
)

// ServeHTTP exposes the endpoint and its faults to an S3 client. Objects are at /BUCKET/KEY for any
// bucket name. Signatures are not checked.
func (e *Endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	switch r.Method {
	case http.MethodPut:
		e.servePut(w, r, key)
	case http.MethodGet:
		if key == "" {
			e.serveList(w, r)
		} else {
			e.serveGet(w, r, key)
		}
	case http.MethodHead:
		info, err := e.Head(r.Context(), key)
		if respond(w, err) {
			describe(w, info)
			w.Header().Set("Content-Length", strconv.FormatInt(info.Size, 10))
		}
	case http.MethodDelete:
		if respond(w, e.Delete(r.Context(), key)) {
			w.WriteHeader(http.StatusNoContent)
		}
	default:
		respond(w, fmt.Errorf("unsupported method %s", r.Method))
	}
}

const checksumHeader = "X-Amz-Checksum-Crc32c"

func (e *Endpoint) servePut(w http.ResponseWriter, r *http.Request, key string) {
	content, err := io.ReadAll(r.Body)
	sum, errSum := base64.StdEncoding.DecodeString(r.Header.Get(checksumHeader))
	if err != nil || errSum != nil || len(sum) != 4 {
		respond(w, bucket.ErrDamaged)
		return
	}
	body := bucket.Bytes(content)
	body.CRC32C = binary.BigEndian.Uint32(sum)
	var c *bucket.Condition
	if r.Header.Get("If-Match") != "" || r.Header.Get("If-None-Match") != "" {
		c = &bucket.Condition{Same: unquote(r.Header.Get("If-Match"))}
	}
	tag, err := e.write(r.Context(), key, body, c)
	if respond(w, err) {
		w.Header().Set("ETag", strconv.Quote(string(tag)))
	}
}

func (e *Endpoint) serveGet(w http.ResponseWriter, r *http.Request, key string) {
	var first, last int64
	if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last); err != nil {
		respond(w, fmt.Errorf("GET without a valid Range header: %w", err))
		return
	}
	p := make([]byte, last-first+1)
	n, info, err := e.Get(r.Context(), key, p, first, unquote(r.Header.Get("If-Match")))
	if n == 0 && !respond(w, err) {
		return
	}
	if first >= info.Size {
		refuse(w, http.StatusRequestedRangeNotSatisfiable, "InvalidRange")
		return
	}
	describe(w, info)
	last = min(last, info.Size-1)
	w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", first, last, info.Size))
	w.Header().Set("Content-Length", strconv.FormatInt(last-first+1, 10))
	w.WriteHeader(http.StatusPartialContent)
	if _, errWrite := w.Write(p[:n]); err != nil || errWrite != nil {
		panic(http.ErrAbortHandler) // drop the connection in the middle of the response
	}
}

func (e *Endpoint) serveList(w http.ResponseWriter, r *http.Request) {
	type ListBucketResult struct {
		Contents              []bucket.Object
		IsTruncated           bool
		NextContinuationToken string
	}
	after := max(r.FormValue("continuation-token"), r.FormValue("start-after"))
	objects, next, err := e.List(r.Context(), strings.TrimSuffix(r.FormValue("prefix"), "/"), after)
	if respond(w, err) {
		_ = xml.NewEncoder(w).Encode(ListBucketResult{objects, next != "", next}) // the client may have disconnected
	}
}

func unquote(tag string) bucket.ETag { return bucket.ETag(strings.Trim(tag, `"`)) }

func describe(w http.ResponseWriter, info bucket.Info) {
	w.Header().Set("ETag", strconv.Quote(string(info.ETag)))
	w.Header().Set("Last-Modified", time.Unix(0, 0).UTC().Format(http.TimeFormat))
	if info.Summed {
		w.Header().Set(checksumHeader, base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, info.CRC32C)))
	}
}

// respond reports whether err is nil. Otherwise it writes the matching S3 error response.
func respond(w http.ResponseWriter, err error) bool {
	switch {
	case err == nil:
		return true
	case errors.Is(err, bucket.ErrExists), errors.Is(err, bucket.ErrChanged):
		refuse(w, http.StatusPreconditionFailed, "PreconditionFailed")
	case errors.Is(err, bucket.ErrNotFound):
		refuse(w, http.StatusNotFound, "NoSuchKey")
	case errors.Is(err, bucket.ErrDamaged):
		refuse(w, http.StatusBadRequest, "BadDigest")
	case errors.Is(err, bucket.ErrExpired):
		refuse(w, http.StatusBadRequest, "ExpiredToken")
	case errors.Is(err, bucket.ErrDenied):
		refuse(w, http.StatusForbidden, "AccessDenied")
	case errors.Is(err, bucket.ErrNoRoom):
		refuse(w, http.StatusInsufficientStorage, "InsufficientStorage")
	case errors.Is(err, bucket.ErrSlowDown):
		refuse(w, http.StatusServiceUnavailable, "SlowDown")
	case errors.Is(err, bucket.ErrConditions):
		refuse(w, http.StatusNotImplemented, "NotImplemented")
	case errors.Is(err, errServer):
		refuse(w, http.StatusInternalServerError, "InternalError")
	default:
		panic(http.ErrAbortHandler)
	}
	return false
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	// The client may have disconnected.
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
}
