// Command storagesuite runs Kubernetes' external storage tests against the driver that
// -storage.testdriver describes. It takes the flags of Kubernetes' e2e.test, and links only the
// storage tests.
package main

import (
	"flag"
	"os"

	"github.com/onsi/ginkgo/v2"
	"github.com/onsi/gomega"
	"k8s.io/kubernetes/test/e2e/framework"
	"k8s.io/kubernetes/test/e2e/framework/config"
	_ "k8s.io/kubernetes/test/e2e/framework/debug/init" // print pods and events after a failure
	_ "k8s.io/kubernetes/test/e2e/framework/metrics/init"
	_ "k8s.io/kubernetes/test/e2e/storage/external" // defines -storage.testdriver
)

// result ignores Ginkgo's failure callback. RunSpecs also returns the result.
type result struct{}

func (result) Fail() {}

func main() {
	framework.RegisterClusterFlags(flag.CommandLine)
	framework.RegisterCommonFlags(flag.CommandLine)
	config.CopyFlags(config.Flags, flag.CommandLine)
	flag.Parse()
	framework.AfterReadingAllFlags(&framework.TestContext)
	gomega.RegisterFailHandler(framework.Fail)
	suite, reporter := framework.CreateGinkgoConfig()
	if !ginkgo.RunSpecs(result{}, "External storage", suite, reporter) {
		os.Exit(1)
	}
}
