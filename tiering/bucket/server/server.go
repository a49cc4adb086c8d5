// Package server serves a dir.Store with the part of the S3 API that Remora uses: PutObject with
// conditions and a CRC32C, GetObject, HeadObject, DeleteObject and ListObjectsV2.
package server

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/dir"
)

// Credentials are the only keys that the server accepts.
type Credentials struct{ AccessKey, SecretKey string }

// maxObject is the size of the largest object, as in S3.
const maxObject = 5 << 30

const checksumHeader = "X-Amz-Checksum-Crc32c"

// Handler serves one bucket, addressed by path.
type Handler struct {
	Store       *dir.Store
	Bucket      string
	Credentials Credentials
	// Observe is called before each authenticated request, and the function that it returns afterward.
	Observe func(r *http.Request) (done func(error))
}

// refusal is an S3 error response.
type refusal struct {
	XMLName xml.Name `xml:"Error"`
	Code    string
	Message string
	status  int
}

func (r *refusal) Error() string { return r.Code + ": " + r.Message }

func refuse(status int, code, message string) error {
	return &refusal{Code: code, Message: message, status: status}
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	err := h.Credentials.verify(r, time.Now())
	if err == nil {
		done := h.Observe(r)
		err = h.serve(w, r)
		done(err)
		// Clients receive a response only after they have sent the whole body.
		_, _ = io.CopyN(io.Discard, r.Body, maxObject)
	}
	if err != nil {
		response := asRefusal(err)
		writeXML(w, response.status, response)
	}
}

func (h *Handler) serve(w http.ResponseWriter, r *http.Request) error {
	name, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	switch {
	case name != h.Bucket:
		return refuse(http.StatusNotFound, "NoSuchBucket", "this server has only the bucket "+h.Bucket)
	case key == "" && r.Method == http.MethodGet && r.URL.Query().Get("list-type") == "2":
		return h.list(w, r)
	case key == "" || r.URL.RawQuery != "":
	case r.Method == http.MethodPut:
		return h.put(w, r, key)
	case r.Method == http.MethodGet, r.Method == http.MethodHead:
		return h.get(w, r, key)
	case r.Method == http.MethodDelete:
		err := h.Store.Delete(r.Context(), key)
		if err == nil {
			w.WriteHeader(http.StatusNoContent)
		}
		return err
	}
	return refuse(http.StatusMethodNotAllowed, "MethodNotAllowed", "this server supports only the requests that Remora sends")
}

func (h *Handler) put(w http.ResponseWriter, r *http.Request, key string) (err error) {
	sum, err := base64.StdEncoding.DecodeString(r.Header.Get(checksumHeader))
	if err != nil || len(sum) != 4 || r.ContentLength < 0 || r.ContentLength > maxObject {
		return refuse(http.StatusBadRequest, "InvalidRequest", "a PUT needs "+checksumHeader+" and a length of at most 5 GiB")
	}
	body := bucket.Body{Content: &sequential{r.Body}, Size: r.ContentLength, CRC32C: binary.BigEndian.Uint32(sum)}
	c := bucket.Condition{Same: bucket.ETag(strings.Trim(r.Header.Get("If-Match"), `"`))}
	var tag bucket.ETag
	if r.Header.Get("If-Match")+r.Header.Get("If-None-Match") == "" {
		tag, err = h.Store.Overwrite(r.Context(), key, body)
	} else {
		tag, err = h.Store.Put(r.Context(), key, body, c)
	}
	if err == nil {
		w.Header().Set("ETag", `"`+string(tag)+`"`)
	}
	return err
}

// sequential presents a request body to dir.Store, which reads it once and in order.
type sequential struct{ io.Reader }

func (s *sequential) ReadAt(p []byte, _ int64) (int, error) {
	n, err := io.ReadFull(s.Reader, p)
	if err != nil {
		err = fmt.Errorf("%w: %s", bucket.ErrDamaged, err.Error())
	}
	return n, err
}

func (h *Handler) get(w http.ResponseWriter, r *http.Request, key string) error {
	o, err := h.Store.OpenObject(r.Context(), key)
	if err != nil {
		return err
	}
	defer func() { _ = o.Close() }() // nothing was written
	w.Header().Set("ETag", `"`+string(o.Info.ETag)+`"`)
	w.Header().Set("Content-Type", "application/octet-stream")
	if o.Info.Summed {
		w.Header().Set(checksumHeader, base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, o.Info.CRC32C)))
	}
	// Clients require a modification time, but Remora does not use it.
	http.ServeContent(w, r, "", time.Unix(1, 0), o)
	return nil
}

type listing struct {
	XMLName               xml.Name `xml:"ListBucketResult"`
	IsTruncated           bool
	NextContinuationToken string `xml:",omitempty"`
	Contents              []bucket.Object
}

func (h *Handler) list(w http.ResponseWriter, r *http.Request) (err error) {
	q := r.URL.Query()
	folder, whole := strings.CutSuffix(q.Get("prefix"), "/")
	if q.Get("delimiter") != "" || !whole && folder != "" {
		return refuse(http.StatusBadRequest, "InvalidArgument", "a listing must be recursive, and its prefix must end with a slash")
	}
	var l listing
	l.Contents, l.NextContinuationToken, err = h.Store.List(r.Context(), folder, cmp.Or(q.Get("continuation-token"), q.Get("start-after")))
	if l.IsTruncated = l.NextContinuationToken != ""; err == nil {
		writeXML(w, http.StatusOK, l)
	}
	return err
}

func writeXML[T *refusal | listing](w http.ResponseWriter, status int, body T) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	_ = xml.NewEncoder(w).Encode(body) // fails only if the client is gone
}

func asRefusal(err error) *refusal {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r
	}
	r := &refusal{Code: "ServiceUnavailable", Message: err.Error(), status: http.StatusServiceUnavailable}
	switch {
	case errors.Is(err, bucket.ErrNotFound):
		r.Code, r.status = "NoSuchKey", http.StatusNotFound
	case errors.Is(err, bucket.ErrExists), errors.Is(err, bucket.ErrChanged):
		r.Code, r.status = "PreconditionFailed", http.StatusPreconditionFailed
	case errors.Is(err, bucket.ErrDamaged):
		r.Code, r.status = "BadDigest", http.StatusBadRequest
	case errors.Is(err, dir.ErrInvalidKey):
		r.Code, r.status = "InvalidArgument", http.StatusBadRequest
	case errors.Is(err, bucket.ErrNoRoom):
		r.Code, r.status = "InsufficientStorage", http.StatusInsufficientStorage
		r.Message = "the volume of the local bucket is full; delete snapshots, or raise the Helm value localBucket.size"
	}
	return r
}
