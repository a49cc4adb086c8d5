package volumekey

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path"
	"regexp"
	"strings"
	"sync"
	"time"

	bao "github.com/openbao/openbao/api/v2"
)

// Config configures a Service. Exactly one of Role and TokenFile is required.
type Config struct {
	Address string // URL of the server; empty means that there is no key service
	// Namespace is the server's namespace that contains Key and Role. Empty means the root namespace.
	Namespace string
	// Key is the transit key, as MOUNT/NAME. With Unwrapped, keys are only read through the service.
	Key    string
	CAFile string // empty means the system's CAs
	// Role is the role, as MOUNT/NAME, under which the pod's service account logs in.
	Role      string
	TokenFile string // holds a token, and is read for each login

	accountToken string // empty means the pod's service account token
}

// Unwrapped is the value of Config.Key that stores keys without wrapping them again.
const Unwrapped = "none"

// ErrService marks all errors that are caused by the key service or its configuration.
var ErrService = errors.New("key service")

// Service is a client for the transit engine. It is safe for concurrent use.
type Service struct {
	cfg    Config
	client *bao.Client
	engine Engine // nil means that requests go to client

	mu    sync.Mutex
	token string // empty until the first login, and after a request was denied
}

const requestTimeout = 5 * time.Second

var mountAndName = regexp.MustCompile(`^\w[\w.-]*(/\w[\w.-]*)+$`)

// New validates cfg. It sends no request, and returns nil if cfg has no Address.
func New(cfg Config) (*Service, error) {
	if cfg.Address == "" {
		if cfg.Role+cfg.TokenFile+cfg.CAFile+cfg.Namespace != "" {
			return nil, errors.New("--key-service-address is missing, so keys would not be wrapped; fix: set it, or " +
				"remove the other --key-service flags")
		}
		return nil, nil
	}
	switch u, err := url.Parse(cfg.Address); {
	case err != nil || u.Host == "" || u.User != nil || u.Scheme != "https" && u.Scheme != "http":
		return nil, errors.New("--key-service-address: allowed is a URL without credentials, such as https://openbao.example:8200")
	case cfg.Key != Unwrapped && !mountAndName.MatchString(cfg.Key):
		return nil, fmt.Errorf("--key-service-key %q: allowed is MOUNT/NAME, such as transit/remora, or %q", cfg.Key, Unwrapped)
	case cfg.Namespace != "" && !mountAndName.MatchString("root/"+cfg.Namespace):
		return nil, fmt.Errorf("--key-service-namespace %q: allowed is a path without a leading or trailing slash, such as "+
			"admin/storage", cfg.Namespace)
	case (cfg.Role == "") == (cfg.TokenFile == ""):
		return nil, errors.New("--key-service-role, --key-service-token-file: set exactly one of them")
	case cfg.Role != "" && !mountAndName.MatchString(cfg.Role):
		return nil, fmt.Errorf("--key-service-role %q: allowed is MOUNT/NAME, such as kubernetes/remora", cfg.Role)
	}
	config := bao.NewConfig()
	config.Address, config.Timeout, config.MaxRetries = cfg.Address, requestTimeout, 0 // the callers retry
	if err := config.ConfigureTLS(&bao.TLSConfig{CACert: cfg.CAFile}); err != nil {
		return nil, fmt.Errorf("--key-service-ca-file %s: %w", cfg.CAFile, err)
	}
	client, err := bao.NewClient(config)
	if err == nil && cfg.Namespace != "" {
		client.SetNamespace(cfg.Namespace)
	}
	return &Service{cfg: cfg, client: client}, err
}

// Engine performs the operation "encrypt" or "decrypt" of a transit key on one value. It must be safe
// for concurrent use.
type Engine func(ctx context.Context, operation, value string) (string, error)

// NewInProcess returns a Service for a transit key, given as MOUNT/NAME, that needs no server.
func NewInProcess(key string, engine Engine) *Service {
	return &Service{cfg: Config{Key: key}, engine: engine}
}

// Wraps reports whether new keys are wrapped. The Service may be nil.
func (s *Service) Wraps() bool { return s != nil && s.cfg.Key != Unwrapped }

func (s *Service) encrypt(ctx context.Context, plain []byte) (string, error) {
	return s.transit(ctx, s.cfg.Key, "encrypt", "plaintext", base64.StdEncoding.EncodeToString(plain), "ciphertext")
}

func (s *Service) decrypt(ctx context.Context, key, wrapped string) ([]byte, error) {
	text, err := s.transit(ctx, key, "decrypt", "ciphertext", wrapped, "plaintext")
	plain, _ := base64.StdEncoding.DecodeString(text) // the caller verifies the result
	return plain, err
}

// transit sends one value to an operation of a transit key, and returns one field of the response.
func (s *Service) transit(ctx context.Context, key, operation, field, value, result string) (string, error) {
	if s.engine != nil {
		return s.engine(ctx, operation, value)
	}
	if !mountAndName.MatchString(key) {
		return "", fmt.Errorf("%w: invalid transit key %q", ErrService, key)
	}
	route := path.Join(path.Dir(key), operation, path.Base(key))
	response, err := s.write(ctx, route, map[string]any{field: value})
	if err == nil && response != nil {
		if text, _ := response.Data[result].(string); text != "" {
			return text, nil
		}
	}
	if err == nil {
		err = fmt.Errorf("the response has no %s; check that %s is a transit engine", result, path.Dir(key))
	}
	return "", fmt.Errorf("%w %s: %s: %s", ErrService, s.cfg.Address, route, describe(err))
}

// write sends a request, and logs in again if the token has expired.
func (s *Service) write(ctx context.Context, route string, data map[string]any) (*bao.Secret, error) {
	for expired := ""; ; {
		token, err := s.login(ctx, expired)
		if err != nil {
			return nil, fmt.Errorf("log in: %s", describe(err))
		}
		response, err := s.send(ctx, token, route, data)
		if failure, ok := errors.AsType[*bao.ResponseError](err); !ok || failure.StatusCode != http.StatusForbidden || expired != "" {
			return response, err
		}
		expired = token
	}
}

func (s *Service) send(ctx context.Context, token, route string, data map[string]any) (*bao.Secret, error) {
	return s.client.WithRequestCallbacks(func(r *bao.Request) { r.ClientToken = token }).Logical().WriteWithContext(ctx, route, data)
}

// login returns the current token, or a new one if there is none other than the expired one.
func (s *Service) login(ctx context.Context, expired string) (string, error) {
	s.mu.Lock()
	token := s.token
	s.mu.Unlock()
	if token != expired && token != "" {
		return token, nil
	}
	text, err := os.ReadFile(cmp.Or(s.cfg.TokenFile, s.cfg.accountToken, "/var/run/secrets/kubernetes.io/serviceaccount/token"))
	if token = strings.TrimSpace(string(text)); err != nil || token == "" {
		return "", cmp.Or(err, errors.New("the token file is empty"))
	}
	if s.cfg.Role != "" {
		response, err := s.send(ctx, "", path.Join("auth", path.Dir(s.cfg.Role), "login"),
			map[string]any{"role": path.Base(s.cfg.Role), "jwt": token})
		if err != nil || response == nil || response.Auth == nil || response.Auth.ClientToken == "" {
			return "", cmp.Or(err, errors.New("the response has no token"))
		}
		token = response.Auth.ClientToken
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.token = token
	return token, nil
}

// describe shortens the library's error, which has several lines, to one that fits in an event.
func describe(err error) string {
	if failure, ok := errors.AsType[*bao.ResponseError](err); ok {
		err = fmt.Errorf("HTTP %d: %s", failure.StatusCode, strings.Join(failure.Errors, "; "))
	}
	return fmt.Sprintf("%.300s", strings.Join(strings.Fields(err.Error()), " "))
}
