// Package connect opens the endpoint that a bucket URL refers to: S3 or Azure Blob Storage.
package connect

import (
	"fmt"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/azure"
	"github.com/remora-storage/remora/tiering/bucket/s3"
)

// Config is an s3.Config whose URL may also refer to Azure. Identity, CredentialsFix and the settings of
// the connection apply to both.
type Config struct {
	s3.Config
	AzureKey string // the key of the storage account
}

// Endpoint is what all kinds of buckets implement.
type Endpoint interface {
	bucket.Endpoint
	bucket.Lister
	bucket.Overwriter
	fmt.Stringer
}

// FromEnvironment returns the Config for a URL, completed from the standard variables of AWS and Azure.
func FromEnvironment(getenv func(string) string, bucketURL string) Config {
	c := Config{s3.FromEnvironment(getenv, bucketURL), getenv(azure.KeyVariable)}
	if azure.Matches(bucketURL) {
		c.URL = bucketURL // without the region of AWS
	}
	return c
}

// Open returns the endpoint. It sends no request.
func Open(c Config) (Endpoint, error) {
	if !azure.Matches(c.URL) {
		return s3.New(c.Config)
	}
	transport, err := s3.NewTransport(c.Config)
	if err != nil {
		return nil, err
	}
	issuer, err := s3.NewTransport(s3.Config{Stall: c.Stall}) // the CA of a bucket does not vouch for the issuer
	if err != nil {
		return nil, err
	}
	return azure.New(azure.Config{URL: c.URL, Key: c.AzureKey, Identity: c.Identity != "", CredentialsFix: c.CredentialsFix,
		Transport: transport, Issuer: issuer})
}
