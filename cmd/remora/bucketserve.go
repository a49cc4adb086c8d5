package main

import (
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/logflags"
	"github.com/remora-storage/remora/internal/version"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket/server"
)

func bucketServeCommand() *cobra.Command {
	var cfg server.Config
	var logging logflags.Flags
	cmd := &cobra.Command{
		Use:   "serve --dir DIR",
		Short: "Serve a directory as a bucket",
		Long: `Serve a directory as a bucket for Remora (docs/backup/bucket.md#the-local-bucket). The Helm value localBucket runs this
command in the cluster. Run it yourself to read a copy of that bucket, or to keep snapshots on a NAS.

The server accepts the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. It acknowledges a write
only after syncing it, and supports only the S3 requests that Remora sends.`,
		Example: "  remora bucket serve --dir /mnt/nas/remora\n  remora bucket ls --bucket http://127.0.0.1:9446/local",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg.Credentials = server.Credentials{AccessKey: os.Getenv("AWS_ACCESS_KEY_ID"), SecretKey: os.Getenv("AWS_SECRET_ACCESS_KEY")}
			switch {
			case cfg.Dir == "":
				return errors.New("--dir is missing; fix: name the directory that holds the bucket")
			case cfg.Credentials.AccessKey == "" || cfg.Credentials.SecretKey == "":
				return errors.New("the server has no keys; fix: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to random text")
			case (cfg.CertFile == "") != (cfg.KeyFile == ""):
				return errors.New("--tls-cert and --tls-key need each other; fix: set both, or neither for HTTP")
			case cfg.Listen == "":
				return errors.New("--listen is empty; allowed: HOST:PORT; fix: use, for example, :9446")
			}
			logger, err := logging.Logger()
			if err != nil {
				return err
			}
			cfg.Bucket, cfg.Logger = "local", logger
			cfg.Telemetry = telemetry.ForComponent("remora-bucket", os.Environ(), version.Read().Labels(), cfg.Logger)
			return server.Run(cmd.Context(), cfg)
		},
	}
	f := cmd.Flags()
	f.StringVar(&cfg.Dir, "dir", "", "existing directory `DIR` that holds the objects")
	f.StringVar(&cfg.Listen, "listen", "127.0.0.1:9446", "`ADDRESS` of the S3 API, whose only bucket is named local")
	f.StringVar(&cfg.MetricsListen, "metrics-listen", "", "`ADDRESS` of /metrics and /healthz (default: none)")
	f.StringVar(&cfg.CertFile, "tls-cert", "", "`FILE` of the TLS certificate, in PEM (default: no TLS)")
	f.StringVar(&cfg.KeyFile, "tls-key", "", "`FILE` of the certificate's private key, in PEM")
	logging.Add(cmd, telemetry.LogText)
	return cmd
}
