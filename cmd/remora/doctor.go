package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/connect"
	"github.com/remora-storage/remora/tiering/bucket/emulated"
)

func doctorCommand() *cobra.Command {
	var dir, output, kubeconfig, bucketURL string
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Check this machine or a cluster for problems and suggest fixes",
		Long: `Check for problems that would keep Remora from working, and suggest a fix for each.

By default, the command checks whether this machine can run "remora dev". With --kubeconfig, it
checks that cluster instead. It changes nothing. The exit code is 1 if a finding has the level "stops".

With --bucket, it checks only that bucket: whether it is usable, and whether the credentials in the
environment could destroy the old versions of its objects. That creates and deletes a few objects
under check/.`,
		Example: "  remora doctor\n  remora doctor --dir /srv/remora -o json\n  remora doctor --kubeconfig ~/.kube/config\n" +
			"  remora doctor --bucket https://HOST/BUCKET",
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("kubeconfig") {
				return execCluster([]string{"doctor", "--kubeconfig", kubeconfig, "--output", output})
			}
			if err := doctor.CheckFormat(output); err != nil {
				return err
			}
			if cmd.Flags().Changed("bucket") {
				findings, err := examineBucket(cmd.Context(), bucketURL)
				if err != nil {
					return err
				}
				return doctor.Report(cmd.OutOrStdout(), output, findings)
			}
			return doctor.Report(cmd.OutOrStdout(), output, doctor.Machine(dir))
		},
	}
	c.Flags().StringVar(&dir, "dir", defaultDir, "dev directory `DIR` to check")
	c.Flags().StringVarP(&output, "output", "o", "text", "output `FORMAT`: text or json")
	c.Flags().StringVar(&kubeconfig, "kubeconfig", "", "check the cluster of this kubeconfig `FILE`")
	c.Flags().StringVar(&bucketURL, "bucket", "", "check the bucket at this `URL`")
	c.MarkFlagsMutuallyExclusive("bucket", "kubeconfig")
	return c
}

func examineBucket(ctx context.Context, url string) ([]doctor.Finding, error) {
	store, err := connect.Open(connect.FromEnvironment(os.Getenv, url))
	if err != nil {
		return nil, fmt.Errorf("--bucket: %w", err)
	}
	about, end := store.String(), emulated.New(store)
	if err := bucket.New(end, bucket.Config{Patience: 10 * time.Second}).Check(ctx); err != nil {
		return []doctor.Finding{{Level: doctor.Stops, About: about, Text: "the bucket is unusable: " + err.Error()}}, nil
	}
	protection, _ := bucket.CheckProtection(ctx, end) // describes the error
	return []doctor.Finding{{Level: doctor.Fine, About: about, Text: "the bucket is usable"},
		doctor.BucketProtection(about, protection)}, nil
}
