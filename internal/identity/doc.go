// Package identity represents the identity of a process in X.509 certificates. It contains the
// certificate names, the CA that issues certificates in dev mode and on each node, and credentials
// that are reloaded from files at run time.
//
// An identity that Parse accepts has one tenant, one pod and a list of volumes, each in a single
// canonical spelling. Files are replaced atomically. A reload that finds invalid files logs a
// warning and keeps the previous credentials. An expired certificate is never returned.
// Authorization is left to the peer (see transport.Handler).
//
// The lifecycle of a certificate in dev mode:
//
//  1. The supervisor opens the CA (OpenCA), which has a key that never leaves its directory and a
//     bundle of roots that all processes trust.
//  2. The supervisor issues a one-hour certificate for a pod (CA.Issue), and writes identity.pem
//     and roots.pem to the pod's directory (Write).
//  3. The sidecar opens the directory (Open) and gets the current certificate for each handshake
//     (Files.TLS), which reloads changed files. Package transport moves connections to the new
//     certificate.
//  4. After two thirds of the certificate's lifetime, the supervisor renews it. To rotate a root,
//     the new root is trusted first (CA.Rotate).
package identity
