package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// bucketEnvironment returns the variables of environ that determine how a bucket is reached, as
// NAME=VALUE. Sidecars and keepers start in another directory and with an otherwise empty
// environment, so paths are made absolute.
func bucketEnvironment(environ []string) ([]string, error) {
	var variables []string
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		var paths []string
		switch name {
		case "HOME", "AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE", "AWS_CA_BUNDLE", "SSL_CERT_FILE",
			"AZURE_FEDERATED_TOKEN_FILE":
			paths = []string{value}
		case "SSL_CERT_DIR":
			paths = filepath.SplitList(value)
		case "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy":
		default:
			if !strings.HasPrefix(name, "AWS_") && !strings.HasPrefix(name, "AZURE_") {
				continue
			}
		}
		for i, path := range paths {
			if path != "" && !filepath.IsAbs(path) {
				dir, err := os.Getwd()
				if err != nil {
					return nil, fmt.Errorf("resolve %s=%s: %w; use an absolute path", name, value, err)
				}
				// filepath.Abs would remove "..", which changes the meaning after a symbolic link.
				paths[i] = dir + "/" + path
			}
		}
		if paths != nil {
			value = strings.Join(paths, ":")
		}
		variables = append(variables, name+"="+value)
	}
	return variables, nil
}

// adoptConnectionSettings takes the proxy and certificate variables of a running remora dev, unless
// this process sets them itself. The standard library reads them only from the environment, at the
// first request.
func adoptConnectionSettings(variables []string) {
	adopted := map[string]string{}
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		upper := strings.ToUpper(name)
		if (strings.HasSuffix(upper, "_PROXY") || strings.HasPrefix(upper, "SSL_CERT_")) &&
			os.Getenv(upper) == "" && os.Getenv(strings.ToLower(name)) == "" {
			adopted[name] = value
		}
	}
	for name, value := range adopted {
		_ = os.Setenv(name, value) // the name and the value come from an environment, so they are valid
	}
}
