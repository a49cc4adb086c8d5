//go:build kube

package kube

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/hack/image"
)

const qemuImage = "remora.test/qemu:1"

// loadQEMU loads an image with this machine's QEMU and e2fsck, and the guest's disk at /disk.gz.
func (s *space) loadQEMU() {
	build := exec.CommandContext(s.t.Context(), filepath.Join(s.k.root, "hack", "scripts", "guest-image"))
	build.Stderr = os.Stderr
	disk, err := build.Output()
	require.NoError(s.t, err)
	base, err := busyboxFiles(s.t.Context())
	require.NoError(s.t, err)
	modules, _ := filepath.Glob("/usr/lib/*/qemu/accel-tcg-x86_64.so") // the pattern is valid
	programs, err := withLibraries(s.t.Context(), append(modules, "/usr/bin/qemu-system-x86_64", "/sbin/e2fsck")...)
	require.NoError(s.t, err)
	s.loadImages(localImage(qemuImage, "", slices.Concat(base, programs, []image.File{
		{Path: "/disk.gz", Mode: 0o644, From: strings.TrimSpace(string(disk))},
		{Path: "/firmware/bios-256k.bin", Mode: 0o644, From: "/usr/share/seabios/bios-256k.bin"},
		{Path: "/firmware/kvmvapic.bin", Mode: 0o644, From: "/usr/share/qemu/kvmvapic.bin"}})...))
}

// These are the ports of QEMU in its pod.
const monitorPort, consolePort, migrationPort = 4444, 4445, 4446

// launcher is a pod that runs QEMU.
type launcher struct {
	*space
	name, disk string
}

func (l launcher) start(options string) {
	l.inPod(l.name, fmt.Sprintf(`qemu-system-x86_64 -L /firmware -m 256 -nodefaults -display none -no-reboot -daemonize -pidfile /tmp/pid \
-drive file=%s,if=virtio,format=raw,cache=none,aio=native,discard=unmap -monitor tcp:127.0.0.1:%d,server=on,wait=off \
-chardev socket,id=console,host=127.0.0.1,port=%d,server=on,wait=off,logfile=/tmp/console -serial chardev:console %s`,
		l.disk, monitorPort, consolePort, options))
}

func (l launcher) send(port int, line string) string {
	return l.inPod(l.name, fmt.Sprintf("(echo %s; sleep 1) | nc 127.0.0.1 %d", line, port))
}

func (l launcher) console() string {
	text := l.inPod(l.name, "cat /tmp/console")
	require.NotRegexp(l.t, "panic|I/O error|EXT4-fs error", text)
	return text
}

// advance waits until the guest has rewritten and verified all of its files.
func (l launcher) advance() {
	before := strings.Count(l.console(), "verified")
	l.until("the guest in "+l.name, func() bool { return strings.Count(l.console(), "verified") > before+8 })
}

// TestLiveMigration boots Debian from a shared volume, and migrates it to another node while it writes. The keeper
// that owns the volume is killed during the migration.
func TestLiveMigration(t *testing.T) {
	newLocalSpace(t).loadQEMU()
	for name, disk := range map[string]string{"device": "/data", "file": "/data/disk.img"} {
		t.Run(name, func(t *testing.T) {
			s := newFaultySpace(t)
			from, to := launcher{s, "n1", disk}, launcher{s, "n2", disk}
			manifest := sharedAcrossNodes("disk", "remora-shared", "256Mi")
			for _, node := range []string{from.name, to.name} {
				idle := strings.Replace(shell("app", "data", "trap exit TERM; sleep 100000 & wait"), toolsImage, qemuImage, 1)
				manifest += "\n---\n" + barePod(node, "", usesClaim("disk")+selectNode(node), idle)
			}
			s.apply(either(name == "device", raw(manifest), manifest))
			s.ready(from.name)
			s.inSync(s.bound("disk"), 3)
			s.inPod(from.name, "set -o pipefail; zcat /disk.gz | dd bs=1M iflag=fullblock conv=fsync of="+disk)
			from.start("")
			from.advance()
			require.Contains(t, from.console(), "Debian ")
			s.restartSidecar(from.name)

			address := fmt.Sprintf("tcp:%s:%d", s.ready(to.name).Status.PodIP, migrationPort)
			to.start("-incoming " + address)
			from.send(monitorPort, "migrate_set_parameter max-bandwidth 16M")
			from.send(monitorPort, "migrate -d "+address)
			s.killContainer(s.readyPods("keeper")[s.object(s.bound("disk")).Status.OwnerNode], "keeper")
			from.send(monitorPort, "migrate_set_parameter max-bandwidth 1G")
			s.until("the migration", func() bool { return strings.Contains(from.send(monitorPort, "info migrate"), "completed") })
			from.console()
			s.kubectl("delete", "pod", from.name)
			to.advance()

			to.send(consolePort, "stop")
			s.until("the guest to shut down", func() bool { return strings.Contains(to.console(), "shut down") })
			require.NotContains(t, to.console(), "Debian ", "the guest must not have rebooted")
			report := s.inPod(to.name, "/sbin/e2fsck -fn '"+disk+"?offset=33554432' 2>&1")
			require.NotRegexp(t, `\? no|journal recovery`, report)
			t.Log(report)
			s.requireSameReplicas(s.bound("disk"))
		})
	}
}

// TestDoctorFindsABridgedMachine uses a stand-in for KubeVirt's CRD.
func TestDoctorFindsABridgedMachine(t *testing.T) {
	s := newLocalSpace(t)
	s.apply(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: virtualmachineinstances.kubevirt.io},
spec: {group: kubevirt.io, scope: Namespaced, names: {kind: VirtualMachineInstance, plural: virtualmachineinstances}, versions: [
{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}`)
	s.deleteAfterTest("crd", "virtualmachineinstances.kubevirt.io")
	const machine = `{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, metadata: {name: vm}, spec: {
domain: {devices: {interfaces: [{name: lan, bridge: {}}, {name: default, %s}]}},
networks: [{name: lan, multus: {networkName: lan}}, {name: default, pod: {}}]}}`
	s.until("the CRD", func() bool { return s.tryApply(fmt.Sprintf(machine, "bridge: {}")) == nil })
	owner := fmt.Sprintf("ownerReferences: [{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, name: vm, controller: true, uid: %s}]",
		s.kubectl("get", "virtualmachineinstance", "vm", "-o=jsonpath={.metadata.uid}"))
	s.apply(claim("disk", "remora", "64Mi") + "\n---\n" + barePod("launcher", owner, usesClaim("disk"), idleContainer()))
	s.ready("launcher")
	s.awaitDoctor("interface default has the binding bridge")
	s.apply(fmt.Sprintf(machine, "masquerade: {}"))
	s.awaitDoctor("interface default lists no ports")
	s.apply(fmt.Sprintf(machine, "masquerade: {}, ports: [{port: 22}]"))
	out, _ := s.remora("doctor") // other findings do not matter
	require.NotContains(t, out, "virtual machine")
}
