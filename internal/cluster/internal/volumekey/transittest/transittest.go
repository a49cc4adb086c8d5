// Package transittest is an in-process stand-in for the transit engine of OpenBao or Vault.
package transittest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Server serves any transit key, and Kubernetes logins. It accepts only the newest token.
type Server struct {
	URL       string
	TokenFile string // holds the first token

	mu    sync.Mutex
	state State
}

// State is what a test can change.
type State struct {
	Version    int // of the transit key
	MinVersion int // the oldest version that is decrypted
	Token      int
	Sealed     bool
	Response   string // if not empty, the body of every response
}

// Start starts a Server on a loopback port until the test ends.
func Start(t testing.TB) *Server {
	s := &Server{state: State{Version: 1}, TokenFile: filepath.Join(t.TempDir(), "token")}
	if err := os.WriteFile(s.TokenFile, []byte("token-0\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.HandlerFunc(s.serve))
	t.Cleanup(server.Close)
	s.URL = server.URL
	return s
}

// Change changes the server's state.
func (s *Server) Change(change func(*State)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.state)
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var request struct{ Plaintext, Ciphertext string }
	_ = json.NewDecoder(r.Body).Decode(&request) // an invalid request has no fields
	var version int
	var hidden string
	_, _ = fmt.Sscanf(request.Ciphertext, "vault:v%d:%s", &version, &hidden)
	token := fmt.Sprint("token-", s.state.Token)
	switch operation := path.Base(path.Dir(r.URL.Path)); {
	case s.state.Response != "":
		fmt.Fprint(w, s.state.Response)
	case s.state.Sealed:
		http.Error(w, `{"errors":["Vault is sealed"]}`, http.StatusServiceUnavailable)
	case strings.HasSuffix(r.URL.Path, "/login"):
		fmt.Fprintf(w, `{"auth":{"client_token":%q}}`, token)
	case r.Header.Get("X-Vault-Token") != token:
		http.Error(w, `{"errors":["permission denied"]}`, http.StatusForbidden)
	case operation == "encrypt":
		fmt.Fprintf(w, `{"data":{"ciphertext":"vault:v%d:%s"}}`, s.state.Version, reverse(request.Plaintext))
	case operation == "decrypt" && version >= max(s.state.MinVersion, 1):
		fmt.Fprintf(w, `{"data":{"plaintext":%q}}`, reverse(hidden))
	default:
		http.Error(w, `{"errors":["invalid ciphertext"]}`, http.StatusBadRequest)
	}
}

func reverse(text string) string {
	b := []byte(text)
	slices.Reverse(b)
	return string(b)
}
