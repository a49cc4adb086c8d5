package gateway

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// User is an account that has only the permissions that SetPolicy gives it.
type User struct{ AccessKey, SecretKey string }

// Administrator returns a client with all permissions, for a server without TLS.
func (g *Gateway) Administrator() (*minio.Client, error) {
	return minio.New(g.address, &minio.Options{Creds: credentials.NewStaticV4(g.access, g.secret, ""), Region: "us-east-1"})
}

// AddUser creates an account in a versitygw that has Config.Versions.
func (g *Gateway) AddUser(ctx context.Context) (User, error) {
	u := User{"user-" + rand.Text(), rand.Text()}
	cmd := exec.CommandContext(ctx, g.cmd.Path, "admin", "--endpoint-url", "http://"+g.address,
		"create-user", "--access", u.AccessKey, "--secret", u.SecretKey, "--role", "user")
	cmd.Env = []string{"ADMIN_ACCESS_KEY_ID=" + g.access, "ADMIN_SECRET_KEY=" + g.secret}
	if out, err := cmd.CombinedOutput(); err != nil {
		return u, fmt.Errorf("create a user: %w: %s", err, out)
	}
	return u, nil
}

// SetPolicy replaces the bucket's policy with the IAM policy of one user. In its resources, BUCKET and
// BUCKET/PREFIX stand for the whole bucket, as in the manual.
func (g *Gateway) SetPolicy(ctx context.Context, u User, policy string) error {
	var document struct {
		Version   string
		Statement []map[string]any
	}
	policy = strings.NewReplacer("BUCKET/PREFIX", g.cfg.Bucket, "BUCKET", g.cfg.Bucket).Replace(policy)
	if err := json.Unmarshal([]byte(policy), &document); err != nil {
		return fmt.Errorf("parse the policy: %w", err)
	}
	for _, statement := range document.Statement {
		statement["Principal"] = map[string]string{"AWS": u.AccessKey}
	}
	text, _ := json.Marshal(document) // was just decoded
	client, err := g.Administrator()
	if err != nil {
		return err
	}
	return client.SetBucketPolicy(ctx, g.cfg.Bucket, string(text))
}
