package identity

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// scheme is the URI scheme of the subject alternative names that carry an identity:
//
//	remora://TENANT/pod/POD          exactly one
//	remora://TENANT/volume/VOLUME    one for each volume that the pod owns or has a replica of
//	remora://TENANT/role/keeper      only for a keeper in a cluster
//	remora://TENANT/role/controller  only for the controller's requests to the bucket relay
const scheme = "remora"

// maxVolumes limits the volumes in a certificate, because every handshake transmits all of them.
const maxVolumes = 1024

// Identity is the subject of a certificate.
type Identity struct {
	Tenant  string   // Kubernetes namespace
	Pod     string   // name of the pod or keeper
	Volumes []string // sorted names of the Volumes that the subject owns or has replicas of
	Keeper  bool     // a keeper in a cluster, which may serve any replica on its node
	Node    string   // node whose root signed the certificate (NodeOf); set by the verifier

	Controller bool // the controller, which reaches the tenant's objects through the bucket relay
}

// Has reports whether the identity includes the volume.
func (i Identity) Has(volume string) bool { return slices.Contains(i.Volumes, volume) }

func (i Identity) String() string { return i.Tenant + "/" + i.Pod }

// Validate returns an error if the identity cannot be encoded in a certificate.
func (i Identity) Validate() error {
	errs := []error{checkName("tenant", i.Tenant), checkName("pod", i.Pod)}
	for _, v := range i.Volumes {
		errs = append(errs, checkName("volume", v))
	}
	if len(i.Volumes) > maxVolumes {
		errs = append(errs, fmt.Errorf("%d volumes: a certificate names at most %d", len(i.Volumes), maxVolumes))
	}
	return errors.Join(errs...)
}

// URIs encodes the identity as subject alternative names.
func (i Identity) URIs() []*url.URL {
	uri := func(kind, name string) *url.URL {
		return &url.URL{Scheme: scheme, Host: i.Tenant, Path: "/" + kind + "/" + name}
	}
	uris := []*url.URL{uri("pod", i.Pod)}
	for _, v := range i.Volumes {
		uris = append(uris, uri("volume", v))
	}
	if i.Keeper {
		uris = append(uris, uri("role", "keeper"))
	}
	if i.Controller {
		uris = append(uris, uri("role", "controller"))
	}
	return uris
}

// FromCertificate reads the identity that a certificate names. It does not verify the certificate.
func FromCertificate(c *x509.Certificate) (Identity, error) { return Parse(c.URIs) }

// Parse decodes an identity from URIs. It ignores other schemes and unknown kinds, which a newer
// version may add. All other URIs must be in the form that URIs produces, and name one tenant and
// one pod.
func Parse(uris []*url.URL) (Identity, error) {
	var id Identity
	for _, u := range uris {
		if u.Scheme != scheme {
			continue
		}
		kind, name, err := split(u)
		if err != nil {
			return Identity{}, err
		}
		if id.Tenant != "" && id.Tenant != u.Host {
			return Identity{}, fmt.Errorf("the certificate names two tenants, %s and %s", id.Tenant, u.Host)
		}
		id.Tenant = u.Host
		switch kind {
		case "pod":
			if id.Pod != "" {
				return Identity{}, fmt.Errorf("the certificate names two pods, %s and %s", id.Pod, name)
			}
			id.Pod = name
		case "role":
			id.Keeper = id.Keeper || name == "keeper"
			id.Controller = id.Controller || name == "controller"
		case "volume":
			id.Volumes = append(id.Volumes, name)
		}
	}
	if id.Pod == "" {
		return Identity{}, errors.New("the certificate names no pod: it needs a URI remora://TENANT/pod/POD among its alternative names")
	}
	slices.Sort(id.Volumes)
	id.Volumes = slices.Compact(id.Volumes)
	return id, id.Validate()
}

func split(u *url.URL) (kind, name string, err error) {
	bad := func(what string) (string, string, error) {
		return "", "", fmt.Errorf("certificate URI %q has %s; expected remora://TENANT/KIND/NAME", u, what)
	}
	if u.User != nil || u.RawQuery != "" || u.ForceQuery || u.Fragment != "" || u.Opaque != "" || u.RawPath != "" {
		return bad("a user, query, fragment or escape")
	}
	parts := strings.Split(u.Path, "/")
	if len(parts) != 3 || parts[0] != "" {
		return bad("an invalid path")
	}
	if err := errors.Join(checkName("tenant", u.Host), checkName("name", parts[2])); err != nil {
		return bad("a bad name (" + err.Error() + ")")
	}
	return parts[1], parts[2], nil
}

// checkName restricts names to those of Kubernetes objects (RFC 1123 subdomains), which need no
// escaping in a URI.
func checkName(what, name string) error {
	good := len(name) > 0 && len(name) <= 253
	for i := range len(name) {
		c := name[i]
		inner := i > 0 && i < len(name)-1
		good = good && (c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || inner && (c == '-' || c == '.'))
	}
	if !good {
		return fmt.Errorf("%s %q: allowed are 1 to 253 of a-z, 0-9, and inside also '-' and '.'", what, name)
	}
	return nil
}
