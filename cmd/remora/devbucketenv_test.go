package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBucketEnvironment(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	unchanged := []string{"AWS_PROFILE=backup", "AWS_REGION=eu-west-1", "AWS_CONFIG_FILE=/etc/aws",
		"HTTPS_PROXY=http://127.0.0.1:3128", "no_proxy=a,b", "SSL_CERT_FILE="}
	got, err := bucketEnvironment(append([]string{"AWS_SHARED_CREDENTIALS_FILE=credentials", "GITHUB_TOKEN=secret",
		"AWS_CA_BUNDLE=../ca.pem", "HOME=home", "SSL_CERT_DIR=/etc/ssl:certs"}, unchanged...))
	require.NoError(t, err)
	require.Equal(t, append([]string{"AWS_SHARED_CREDENTIALS_FILE=" + dir + "/credentials",
		"AWS_CA_BUNDLE=" + dir + "/../ca.pem", "HOME=" + dir + "/home", "SSL_CERT_DIR=/etc/ssl:" + dir + "/certs"},
		unchanged...), got)
}

func TestAdoptConnectionSettings(t *testing.T) {
	for _, name := range []string{"NO_PROXY", "no_proxy", "SSL_CERT_FILE", "SSL_CERT_DIR", "AWS_PROFILE"} {
		t.Setenv(name, "")
	}
	t.Setenv("no_proxy", "own")
	adoptConnectionSettings([]string{"NO_PROXY=dev", "SSL_CERT_FILE=/ca.pem", "AWS_PROFILE=dev"})
	require.Equal(t, "/ca.pem", os.Getenv("SSL_CERT_FILE"))
	require.Empty(t, os.Getenv("NO_PROXY"))
	require.Empty(t, os.Getenv("AWS_PROFILE"))
}
