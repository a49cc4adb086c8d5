package s3

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const credentialsFix = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE to a " +
	"credentials file"

// credentialsError explains why no credentials are available. It never contains a secret.
type credentialsError struct{ why string }

func (e *credentialsError) Error() string { return e.why }

// fileCredentials is a provider that rereads the credentials file on every retrieval.
type fileCredentials struct{ credentials.FileAWSCredentials }

// RetrieveWithCredContext implements credentials.Provider.
func (f *fileCredentials) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	if f.Filename == "" {
		return credentials.Value{}, &credentialsError{"no credentials found"}
	}
	v, err := f.FileAWSCredentials.RetrieveWithCredContext(cc)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return v, &credentialsError{fmt.Sprintf("no credentials found: file %s does not exist", f.Filename)}
	case errors.Is(err, fs.ErrPermission):
		return v, &credentialsError{fmt.Sprintf("cannot read credentials file %s: permission denied", f.Filename)}
	case err != nil || v.AccessKeyID == "": // the library's error may quote a secret line of the file
		return v, &credentialsError{fmt.Sprintf("%s has no section [%s] with aws_access_key_id and aws_secret_access_key", f.Filename, f.Profile)}
	}
	return v, nil
}
