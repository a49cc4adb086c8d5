package s3

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/buckettest"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
)

// handlerTransport serves requests in memory, so that tests can use the real host names.
type handlerTransport http.HandlerFunc

func (h handlerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	w, r := httptest.NewRecorder(), req.Clone(req.Context())
	if r.Body == nil {
		r.Body = http.NoBody
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	h(w, r)
	return w.Result(), nil
}

func mocked(t *testing.T, url string, h http.HandlerFunc) *Endpoint {
	p, err := parse(url)
	require.NoError(t, err)
	end, err := newEndpoint(Config{AccessKey: "a", SecretKey: "b"}.withDefaults(), p, handlerTransport(h), nil)
	require.NoError(t, err)
	return end
}

func reject(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}

// ceph rejects a quoted If-Match and verifies signatures. It can also ignore an unquoted If-Match.
func ceph(far *faulty.Endpoint, ignoreUnquoted bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		want := signer.SignV4(*r.Clone(r.Context()), "a", "b", "", defaultRegion).Header
		switch tag := r.Header.Get("If-Match"); {
		case want.Get("X-Amz-Date") == r.Header.Get("X-Amz-Date") && want.Get("Authorization") != r.Header.Get("Authorization"):
			reject(w, http.StatusForbidden, "SignatureDoesNotMatch")
			return
		case strings.HasPrefix(tag, `"`):
			reject(w, http.StatusPreconditionFailed, "PreconditionFailed")
			return
		case tag != "" && ignoreUnquoted:
			info, _ := far.Head(r.Context(), strings.TrimPrefix(r.URL.Path, "/volumes/"))
			r.Header.Set("If-Match", string(info.ETag))
		}
		far.ServeHTTP(w, r)
	}
}

func TestCeph(t *testing.T) {
	far := faulty.New()
	end := mocked(t, "http://127.0.0.1/volumes", ceph(far, false))
	require.NoError(t, bucket.New(end, bucket.Config{Patience: time.Nanosecond}).Check(t.Context()))
	require.Empty(t, far.Keys())
	buckettest.Run(t, mocked(t, "http://127.0.0.1/volumes", ceph(far, false)))
}

func TestIgnoredUnquotedETagNeverOverwrites(t *testing.T) {
	far := faulty.New()
	end := mocked(t, "http://127.0.0.1/volumes", ceph(far, true))
	tag, err := end.Put(t.Context(), "key", bucket.Bytes([]byte("first")), bucket.Condition{})
	require.NoError(t, err)
	for same, want := range map[bucket.ETag]error{tag: bucket.ErrConditions, "outdated": bucket.ErrChanged} {
		_, err = end.Put(t.Context(), "key", bucket.Bytes([]byte("second")), bucket.Condition{Same: same})
		require.ErrorIs(t, err, want)
		require.Equal(t, "first", string(far.Object("key")))
	}
}

// google has generations and x-goog-hash, and rejects S3's headers.
func google() http.HandlerFunc {
	var mu sync.Mutex
	far, generations, last := faulty.New(), map[string]int{}, 1_700_000_000
	return func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		if headers := fmt.Sprint(r.Header); strings.Contains(headers, "X-Amz-") || strings.Contains(headers, "If-Match") ||
			!strings.Contains(headers, "GOOG4-HMAC-SHA256 Credential=a/") && !strings.Contains(headers, "Bearer ") ||
			r.URL.Host != "volumes.storage.googleapis.com" {
			reject(w, http.StatusBadRequest, "ExcessHeaderValues")
			return
		}
		key := r.URL.Path[1:]
		if want := r.Header.Get("X-Goog-If-Generation-Match"); want != "" && want != strconv.Itoa(generations[key]) {
			reject(w, http.StatusPreconditionFailed, "PreconditionFailed")
			return
		}
		if info, err := far.Head(r.Context(), key); err == nil && r.Method == http.MethodPut {
			r.Header.Set("If-Match", string(info.ETag))
		} else if r.Method == http.MethodPut {
			r.Header.Set("If-None-Match", "*")
		}
		r.URL.Path = "/volumes/" + key
		r.Header.Set(checksumHeader, strings.TrimPrefix(r.Header.Get("X-Goog-Hash"), "crc32c="))
		inner := httptest.NewRecorder()
		far.ServeHTTP(inner, r)
		if r.Method == http.MethodPut && inner.Code == http.StatusOK {
			last++
			generations[key] = last
		} else if r.Method == http.MethodDelete {
			delete(generations, key)
		}
		for name, values := range inner.Header() {
			if name == checksumHeader {
				name, values = "X-Goog-Hash", []string{"md5=AAAA, crc32c=" + values[0]}
			}
			w.Header()[name] = values
		}
		w.Header().Set("X-Goog-Generation", strconv.Itoa(generations[key]))
		w.WriteHeader(inner.Code)
		_, _ = w.Write(inner.Body.Bytes())
	}
}

func TestGoogle(t *testing.T) {
	buckettest.Run(t, mocked(t, "gs://volumes/below", google()))
	end := mocked(t, "https://storage.googleapis.com/volumes", google())
	require.NoError(t, bucket.New(end, bucket.Config{}).Check(t.Context()))
	_, err := end.Put(t.Context(), "key", bucket.Bytes([]byte("x")), bucket.Condition{Same: "0"})
	require.ErrorIs(t, err, bucket.ErrNotFound, "generation 0 would create the object")
	_, err = end.Put(t.Context(), "key", bucket.Bytes([]byte("x")), bucket.Condition{})
	require.NoError(t, err)
	info, err := end.Head(t.Context(), "key")
	require.NoError(t, err)
	require.True(t, info.Summed)
}

// TestGoogleSignature compares with the signature of curl --aws-sigv4 goog:goog:auto:storage.
func TestGoogleSignature(t *testing.T) {
	req := httptest.NewRequest(http.MethodGet, "http://storage.googleapis.com/volumes/key?a=1&b=2", nil)
	signGoogle(req, "a", "b", time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC))
	require.Equal(t, "GOOG4-HMAC-SHA256 Credential=a/20260102/auto/storage/goog4_request, "+
		"SignedHeaders=host;x-goog-content-sha256;x-goog-date, "+
		"Signature=ef1b8d66fbfdce55fbb0c4225f86f6173ce516942d7198fce3eb34313f912fd6", req.Header.Get("Authorization"))
}

func TestAmazonHosts(t *testing.T) {
	for url, want := range map[string]string{
		"s3://volumes?region=eu-west-1":                        "volumes.s3.eu-west-1.amazonaws.com",
		"s3://volumes?region=xx-north-9":                       "volumes.s3.xx-north-9.amazonaws.com",
		"s3://volumes?region=cn-north-1":                       "volumes.s3.cn-north-1.amazonaws.com.cn",
		"s3://volumes?region=eusc-de-east-1":                   "s3.eusc-de-east-1.amazonaws.eu",
		"https://s3.dualstack.eu-west-1.amazonaws.com/volumes": "volumes.s3.dualstack.eu-west-1.amazonaws.com",
	} {
		var host string
		end := mocked(t, url, func(w http.ResponseWriter, r *http.Request) {
			host = r.URL.Host
			w.WriteHeader(http.StatusNoContent)
		})
		require.NoError(t, end.Delete(t.Context(), "key"))
		require.Equal(t, want, host)
	}
}

// TestRetriedResponses rejects every other write as Amazon S3 and Cloudflare R2 do.
func TestRetriedResponses(t *testing.T) {
	for code, status := range map[string]int{"RequestTimeout": 400, "TooManyRequests": 429} {
		var rejected sync.Map
		far := faulty.New()
		buckettest.Promises(t, mocked(t, "http://127.0.0.1/volumes", func(w http.ResponseWriter, r *http.Request) {
			if _, again := rejected.LoadAndDelete(r.URL.Path); r.Method == http.MethodPut && !again {
				rejected.Store(r.URL.Path, true)
				reject(w, status, code)
				return
			} else if again && r.Method != http.MethodPut {
				rejected.Store(r.URL.Path, true)
			}
			far.ServeHTTP(w, r)
		}))
	}
}

func TestArchivedObject(t *testing.T) {
	end := mocked(t, "s3://volumes", func(w http.ResponseWriter, _ *http.Request) {
		reject(w, http.StatusForbidden, "InvalidObjectState")
	})
	_, _, err := end.Get(t.Context(), "pack", make([]byte, 1), 0, "")
	require.ErrorIs(t, err, bucket.ErrDenied)
	require.ErrorContains(t, err, "lifecycle rule")
}
