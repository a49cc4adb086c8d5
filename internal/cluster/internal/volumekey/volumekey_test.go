package volumekey

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/cluster/internal/volumekey/transittest"
	"github.com/remora-storage/remora/volume"
)

const key = "0123456789abcdef0123456789abcdef"

func wrapped(t *testing.T) (*transittest.Server, *Service, *corev1.Secret) {
	server := transittest.Start(t)
	s, err := New(Config{Address: server.URL, Key: "transit/remora", Role: "kubernetes/remora", accountToken: server.TokenFile})
	require.NoError(t, err)
	secret := &corev1.Secret{Name: "volume-1", Labels: map[string]string{volume.LabelKeyNamespace: "shop"}}
	require.NoError(t, s.Write(t.Context(), secret, []byte(key)))
	return server, s, secret
}

func TestAWrappedKeyOutlivesRotationsAndTokens(t *testing.T) {
	server, s, secret := wrapped(t)
	require.NotContains(t, secret.Data, fieldKey)
	require.EqualValues(t, "transit/remora vault:v1", VersionOf(secret))
	server.Change(func(st *transittest.State) { st.Version++; st.Token++ })
	got, err := s.Read(t.Context(), secret)
	require.NoError(t, err)
	require.Equal(t, key, string(got))
	latest, err := s.Latest(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, "transit/remora vault:v2", latest)
	_, err = (*Service)(nil).Read(t.Context(), secret)
	require.ErrorIs(t, err, ErrService)
}

func TestAFaultyServiceChangesNothing(t *testing.T) {
	for want, state := range map[string]transittest.State{
		"HTTP 503: Vault is sealed": {Sealed: true},
		"invalid character":         {Response: "<html>"},
		"the response has no":       {Response: `{"data":{}}`},
		"something other than":      {Response: `{"data":{"ciphertext":"vault:v1:AAAA","plaintext":"AAAA"}}`},
		"invalid ciphertext":        {Version: 1, MinVersion: 2},
	} {
		server, s, secret := wrapped(t)
		server.Change(func(st *transittest.State) { *st = state })
		before := secret.DeepCopy()
		_, err := s.Read(t.Context(), secret)
		for _, err := range []error{err, s.Write(t.Context(), secret, []byte(key))} {
			require.ErrorIs(t, err, ErrService)
			require.ErrorContains(t, err, want)
		}
		require.Equal(t, before, secret)
	}
}

func TestAWrappedKeyBelongsToItsSecret(t *testing.T) {
	for _, change := range []func(*corev1.Secret){
		func(s *corev1.Secret) { s.Name = "volume-2" },
		func(s *corev1.Secret) { s.Labels[volume.LabelKeyNamespace] = "bank" },
		func(s *corev1.Secret) { s.Data[fieldWrappedBy] = []byte("../sys/x") },
	} {
		_, s, secret := wrapped(t)
		change(secret)
		_, err := s.Read(t.Context(), secret)
		require.ErrorIs(t, err, ErrService)
	}
}

func TestInvalidConfigs(t *testing.T) {
	for flag, cfg := range map[string]Config{
		"--key-service-address is": {Role: "kubernetes/remora"},
		"--key-service-address:":   {Address: "bao:8200", Key: "transit/k", Role: "kubernetes/r"},
		"--key-service-key":        {Address: "https://bao", Key: "remora", Role: "kubernetes/r"},
		"exactly one":              {Address: "https://bao", Key: "transit/k"},
		`--key-service-role "r"`:   {Address: "https://bao", Key: "transit/k", Role: "r"},
		"--key-service-ca-file":    {Address: "https://bao", Key: "transit/k", TokenFile: "t", CAFile: "/missing"},
	} {
		_, err := New(cfg)
		require.ErrorContains(t, err, flag)
	}
}
