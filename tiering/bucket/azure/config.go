package azure

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/remora-storage/remora/tiering/bucket"
)

// Config identifies a container and how to connect to it.
type Config struct {
	// URL is azure://ACCOUNT/CONTAINER[/PREFIX], or https://ACCOUNT.blob.core.windows.net/CONTAINER[/PREFIX].
	// The parameter endpoint=URL names the account's Blob service in another cloud or in an emulator,
	// and identity=azure has the effect of Identity.
	URL string
	Key string // the storage account's key, in base64
	// Identity uses Microsoft Entra Workload ID instead of Key. Its settings come only from the
	// environment of the process, and no metadata server is contacted.
	Identity bool

	CredentialsFix string // advice appended to errors about Key; by default it names AZURE_STORAGE_KEY

	Transport http.RoundTripper // for the Blob service
	Issuer    http.RoundTripper // for tokens; required with an identity
}

// KeyVariable is the environment variable, and the key of a Secret, that holds Config.Key.
const KeyVariable = "AZURE_STORAGE_KEY"

const (
	publicDomain = ".blob.core.windows.net"
	forms        = "use azure://ACCOUNT/CONTAINER or azure://ACCOUNT/CONTAINER/PREFIX"
)

// Matches reports whether a bucket URL refers to Azure Blob Storage.
func Matches(bucketURL string) bool {
	u, err := url.Parse(bucketURL)
	return err == nil && (u.Scheme == "azure" || strings.HasSuffix(u.Hostname(), publicDomain))
}

// location is a parsed URL.
type location struct {
	account, container, prefix string
	service                    string // URL of the account's Blob service
	identity                   bool
}

var (
	accountName   = regexp.MustCompile(`^[a-z0-9]{3,24}$`)
	containerName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{1,61}[a-z0-9]$`)
)

// parse omits the query from its errors, because that may hold a shared access signature.
func parse(text string) (location, error) {
	u, err := url.Parse(text)
	if err != nil || u.User != nil {
		return location{}, errors.New("bucket: the URL is malformed or contains credentials; " + forms)
	}
	p := location{account: strings.TrimSuffix(u.Host, publicDomain)}
	p.container, p.prefix, _ = strings.Cut(strings.Trim(u.Path, "/"), "/")
	p.service = "https://" + p.account + publicDomain
	if !accountName.MatchString(p.account) {
		return p, fmt.Errorf("bucket %v: %q is not the name of a storage account; %s", p, p.account, forms)
	} else if !containerName.MatchString(p.container) {
		return p, fmt.Errorf("bucket %v: %q is not the name of a container; %s", p, p.container, forms)
	}
	for name, values := range u.Query() {
		switch service, err := url.Parse(values[0]); {
		case name == "identity" && values[0] == "azure":
			p.identity = true
		case name == "endpoint" && err == nil && service.Host != "" && (service.Scheme == "https" || service.Scheme == "http"):
			p.service = strings.TrimSuffix(values[0], "/")
		default:
			return p, fmt.Errorf("bucket %v: the parameter %q is unknown or invalid; allowed: endpoint=URL, identity=azure", p, name)
		}
	}
	return p, nil
}

func (p location) String() string { return "azure://" + path.Join(p.account, p.container, p.prefix) }

// connect returns a client that never retries.
func connect(cfg Config, p location) (*container.Client, error) {
	address := p.service + "/" + p.container
	options := &container.ClientOptions{ClientOptions: clientOptions(cfg.Transport)}
	if !cfg.Identity {
		key, err := container.NewSharedKeyCredential(p.account, cfg.Key)
		if err != nil || cfg.Key == "" {
			return nil, fmt.Errorf("%w: the account key is missing or is not base64; %s", bucket.ErrDenied, cfg.CredentialsFix)
		}
		return container.NewClientWithSharedKeyCredential(address, key, options)
	} else if !strings.HasPrefix(address, "https:") {
		return nil, fmt.Errorf("%w: an identity needs TLS; change the endpoint to https://", bucket.ErrAddress)
	}
	// Discovery would contact the public cloud, which other clouds cannot reach.
	identity, err := azidentity.NewWorkloadIdentityCredential(&azidentity.WorkloadIdentityCredentialOptions{
		ClientOptions: clientOptions(cfg.Issuer), DisableInstanceDiscovery: true})
	if err != nil {
		return nil, fmt.Errorf("%w: %w; %s", bucket.ErrDenied, err, identityFix)
	}
	return container.NewClient(address, identity, options)
}

func clientOptions(transport http.RoundTripper) policy.ClientOptions {
	return policy.ClientOptions{Transport: &http.Client{Transport: transport}, Retry: policy.RetryOptions{MaxRetries: -1},
		Telemetry: policy.TelemetryOptions{ApplicationID: "remora"}}
}
