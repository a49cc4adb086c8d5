package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// Config identifies a bucket and how to connect to it. FromEnvironment builds a Config from the
// standard AWS environment variables.
type Config struct {
	// URL is http(s)://HOST[:PORT]/BUCKET[/PREFIX], or s3://BUCKET[/PREFIX] for Amazon S3, or
	// gs://BUCKET[/PREFIX] for Google Cloud Storage. It accepts these query parameters:
	//
	//   - region=REGION sets the signing region. By default, Amazon's region is taken from the host
	//     name; most other servers accept any region.
	//   - lookup=dns addresses the bucket as BUCKET.HOST, which is automatic for Amazon S3.
	//   - identity=aws or identity=gcp has the effect of Identity.
	URL string

	Identity Identity // replaces the keys and CredentialsFile; if empty, no metadata server is contacted

	AccessKey, SecretKey, SessionToken string // if empty, CredentialsFile is used

	CredentialsFile string // in the format of ~/.aws/credentials; reread when credentials expire
	Profile         string // section of CredentialsFile; empty means "default"

	CredentialsFix string // advice appended to credential errors; by default it names the AWS variables

	CAFile string // PEM file of CAs to trust in addition to the system's

	// Address is the HOST:PORT to connect to instead of the URL's host, which TLS still verifies. No
	// proxy is then used.
	Address string

	Stall time.Duration // timeout for a connection that transfers no data; 0 means 30 s
}

const defaultRegion = "us-east-1"

// FromEnvironment returns the Config for a URL, completed from the standard AWS environment
// variables.
func FromEnvironment(getenv func(string) string, bucketURL string) Config {
	c := Config{
		URL: bucketURL, AccessKey: getenv("AWS_ACCESS_KEY_ID"), SecretKey: getenv("AWS_SECRET_ACCESS_KEY"), SessionToken: getenv("AWS_SESSION_TOKEN"),
		CredentialsFile: getenv("AWS_SHARED_CREDENTIALS_FILE"), Profile: getenv("AWS_PROFILE"), CAFile: getenv("AWS_CA_BUNDLE"),
	}
	if home := getenv("HOME"); c.CredentialsFile == "" && home != "" {
		c.CredentialsFile = filepath.Join(home, ".aws", "credentials")
	}
	region := cmp.Or(getenv("AWS_REGION"), getenv("AWS_DEFAULT_REGION"))
	if u, err := url.Parse(bucketURL); err == nil {
		if other := cmp.Or(getenv("AWS_ENDPOINT_URL_S3"), getenv("AWS_ENDPOINT_URL")); u.Scheme == "s3" && other != "" {
			if server, err := url.Parse(other); err == nil {
				u.Scheme, u.Host, u.Path = server.Scheme, server.Host, path.Join("/", server.Path, u.Host, u.Path)
			}
		}
		if q := u.Query(); region != "" && !q.Has("region") && s3utils.GetRegionFromURL(*u) == "" {
			q.Set("region", region)
			u.RawQuery = q.Encode()
		}
		c.URL = u.String()
	}
	return c
}

func (c Config) withDefaults() Config {
	c.CredentialsFix = cmp.Or(c.CredentialsFix, credentialsFix)
	if c.Stall == 0 {
		c.Stall = 30 * time.Second
	}
	return c
}

// location is a parsed bucket URL.
type location struct {
	secure         bool
	google         bool   // the server is Google Cloud Storage
	host           string // includes the port
	bucket, prefix string
	region         string
	identity       Identity
	lookup         minio.BucketLookupType
}

const forms = "use https://HOST/BUCKET, http://HOST:PORT/BUCKET/PREFIX, s3://BUCKET, gs://BUCKET or azure://ACCOUNT/CONTAINER"

func parse(text string) (location, error) {
	u, err := url.Parse(text)
	if err != nil {
		// Omit the URL from the error, because it may contain a secret.
		return location{}, errors.New("bucket: cannot parse the URL; " + forms)
	}
	p := location{host: u.Host, secure: u.Scheme != "http"}
	bad := func(why string) (location, error) {
		return p, fmt.Errorf("bucket %s: %s; %s", u.Redacted(), why, forms)
	}
	if u.User != nil {
		return bad("the URL must not contain credentials, because ps and logs would show them: set " +
			"AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE")
	}
	full := strings.Trim(u.Path, "/")
	switch u.Scheme {
	case "http", "https":
	case "s3":
		p.host, full = "s3.amazonaws.com", strings.Trim(u.Host+u.Path, "/")
	case "gs":
		p.host, full = "storage.googleapis.com", strings.Trim(u.Host+u.Path, "/")
	case "":
		return bad("the URL has no scheme")
	default:
		return bad("the URL has an unknown scheme")
	}
	p.bucket, p.prefix, _ = strings.Cut(full, "/")
	if p.host == "" || p.bucket == "" {
		return bad("the URL has no bucket name")
	}
	if err := s3utils.CheckValidBucketName(p.bucket); err != nil {
		return bad(fmt.Sprintf("%q is not a valid bucket name (%v)", p.bucket, err))
	}
	for name, values := range u.Query() {
		switch {
		case name == "identity":
			p.identity = Identity(values[0])
		case name == "region":
			p.region = values[0]
		case name == "lookup" && values[0] == "dns":
			p.lookup = minio.BucketLookupDNS
		case name == "lookup" && values[0] == "path":
			p.lookup = minio.BucketLookupPath
		default:
			return bad(fmt.Sprintf("unknown parameter %q (allowed: region=REGION, lookup=dns, lookup=path, "+
				"identity=aws, identity=gcp)",
				name+"="+values[0]))
		}
	}
	server := url.URL{Scheme: "https", Host: p.host}
	p.google = strings.HasSuffix(server.Hostname(), ".googleapis.com")
	if p.region = cmp.Or(p.region, s3utils.GetRegionFromURL(server), defaultRegion); u.Scheme == "s3" && p.region != defaultRegion {
		p.host = amazonHost(p.region)
	}
	return p, nil
}

// amazonHost returns the S3 endpoint of a region. Some partitions of AWS have their own domains.
func amazonHost(region string) string {
	for prefix, domain := range map[string]string{"cn-": "amazonaws.com.cn", "eusc-": "amazonaws.eu",
		"us-iso-": "c2s.ic.gov", "us-isob-": "sc2s.sgov.gov", "us-isof-": "csp.hci.ic.gov", "eu-isoe-": "cloud.adc-e.uk"} {
		if strings.HasPrefix(region, prefix) {
			return "s3." + region + "." + domain
		}
	}
	return "s3." + region + ".amazonaws.com"
}

func (p location) String() string {
	scheme := "http"
	if p.secure {
		scheme = "https"
	}
	u := url.URL{Scheme: scheme, Host: p.host, Path: path.Join("/", p.bucket, p.prefix)}
	return u.String()
}

func (p location) bad(why string) error { return fmt.Errorf("bucket %v: %s; %s", p, why, forms) }

// provider returns the credentials provider, which is queried again when the credentials expire.
func (c Config) provider() credentials.Provider {
	if c.AccessKey != "" || c.SecretKey != "" {
		return &credentials.Static{
			AccessKeyID: c.AccessKey, SecretAccessKey: c.SecretKey, SessionToken: c.SessionToken, SignerType: credentials.SignatureV4}
	}
	return &fileCredentials{credentials.FileAWSCredentials{Filename: c.CredentialsFile, Profile: cmp.Or(c.Profile, "default")}}
}
