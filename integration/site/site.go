// Package site is a lab that looks like a user's site: Debian hosts that boot systemd, on one
// switch, with the real packages and Kubernetes. Its tests execute the commands in docs/. Run them
// as root with make site-test; DESIGN.md says what is real and what isn't.
package site

import (
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"kineshim/integration/harness/healthcheck"
	"kineshim/integration/lab/testnet"
)

// The addresses are those in the docs.
const (
	router = "192.168.1.1"
	// VIP is the virtual address.
	VIP = "192.168.1.50"
)

//go:embed host.sh
var hostScript []byte

// runsAlone has the tests that keep two cores busy. Beside them, members would miss heartbeats.
var runsAlone = map[string]bool{
	"TestVolumeBackup_IsOnePointInTime":             true,
	"TestVolumeBackup_MeasuresTheDatastoresLatency": true,
	"TestVolumeMove_ThereAndBackLosesNoWrite":       true,
}

// Site is one test's hosts and network. Its methods fail the test after an error.
type Site struct {
	// Node1, Node2 and Witness have the addresses 192.168.1.10 to 12. Spare has 192.168.1.13, and is
	// off until a test switches it on.
	Node1, Node2, Witness, Spare *Host
	// Net can cut links between hosts.
	Net *testnet.Network
	// BIOS is how long a host is silent when it reboots, or after its power button was pressed.
	BIOS time.Duration
	// NoCluster means that the test starts no members, so there are no health reports to check.
	NoCluster bool

	t     *testing.T
	began time.Time
	// files is the directory of scripts/site-files.sh, and build that of scripts/site-test.sh.
	files, build string
	// ca is the certificate, in PEM, with which hosts verify the router's web sites.
	ca []byte
	// services are the HTTP servers that a test has added.
	services []*http.Server
}

// Image is the initial content of a host's disk.
type Image int

const (
	// WithPostgres has PostgreSQL's programs, which saves each test their installation.
	WithPostgres Image = iota
	// Bare is Debian with systemd and little else.
	Bare
)

// New boots three hosts. They are removed when the test ends.
func New(t *testing.T, image Image) *Site {
	t.Helper()
	s := newSwitchedOff(t, image)
	s.PowerOn(s.members()...)
	s.WatchHealth(healthcheck.Source{})
	return s
}

func newSwitchedOff(t *testing.T, image Image) *Site {
	t.Helper()
	// Sites share no state, and most wait for timers. Subtests stay in order: they may share a Page.
	isSubtest := strings.Contains(t.Name(), "/")
	if !isSubtest && !runsAlone[t.Name()] {
		t.Parallel()
	}

	s := &Site{t: t, began: time.Now(), files: os.Getenv("SITE_FILES"), build: os.Getenv("SITE_BUILD")}
	if s.files == "" || s.build == "" {
		t.Skip("run make site-test")
	}
	var err error
	s.Net, err = testnet.NewAt(netip.MustParseAddr("192.168.1.10"), "node1", "node2", "witness", "spare")
	s.must(err)
	t.Cleanup(func() { s.must(s.Net.Close()) })
	s.must(errors.Join(os.WriteFile(s.script(), hostScript, 0o755), s.createLabDir()))
	s.startRouter()
	s.serveDNS()
	s.Node1, s.Node2 = s.newHost("node1", image), s.newHost("node2", image)
	s.Witness, s.Spare = s.newHost("witness", Bare), s.newHost("spare", image)
	t.Cleanup(s.close)
	s.Logf("for a shell on a host: %s node1", s.script())
	return s
}

func (s *Site) script() string { return filepath.Join(s.Net.Dir(), "host.sh") }

// Share is a directory that all hosts can write to, at /lab/share.
func (s *Site) Share() string { return filepath.Join(s.Net.Dir(), "lab/share") }

// createLabDir collects what hosts see in /lab.
func (s *Site) createLabDir() error {
	// /lab/nas is like the share, but on another file system than the hosts' disks. It is unmounted
	// with the network's directory, also after this process was killed.
	nas := filepath.Join(s.Net.Dir(), "lab/nas")
	if err := os.MkdirAll(nas, 0o755); err != nil {
		return err
	}
	if err := syscall.Mount("nas", nas, "tmpfs", 0, "mode=700"); err != nil {
		return fmt.Errorf("mount %s: %w", nas, err)
	}

	err := os.MkdirAll(s.Share(), 0o755)
	for name, target := range map[string]string{
		"files": s.files, "bin": filepath.Join(s.build, "bin"), "dist": filepath.Join(s.build, "dist"),
	} {
		err = errors.Join(err, os.Symlink(target, filepath.Join(s.Net.Dir(), "lab", name)))
	}
	return errors.Join(err, writeBusyboxImage(filepath.Join(s.Share(), "busybox.tar"), s.files+"/runtime/bin/busybox"))
}

// Servers returns Node1 and Node2.
func (s *Site) Servers() []*Host { return []*Host{s.Node1, s.Node2} }

func (s *Site) members() []*Host { return []*Host{s.Node1, s.Node2, s.Witness} }

// Laptop runs a shell command with this machine's programs, on the site's network.
func (s *Site) Laptop(command string) (string, error) {
	return s.Net.Run(testnet.Switch, "", "bash", "-e", "-o", "pipefail", "-c", command)
}

// Logf logs a line with the site's age.
func (s *Site) Logf(format string, args ...any) {
	s.t.Helper()
	s.t.Logf("%5.1fs %s", time.Since(s.began).Seconds(), fmt.Sprintf(format, args...))
}

func (s *Site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// serve serves HTTP until the site closes. A cleanup of its own would stop it before the hold.
func (s *Site) serve(ln net.Listener, handler http.HandlerFunc) {
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}
	s.services = append(s.services, server)
	go server.Serve(ln) // returns at Close
}

// close keeps the journals of a failed test, and switches the hosts off.
func (s *Site) close() {
	hosts := []*Host{s.Node1, s.Node2, s.Witness, s.Spare}
	if s.t.Failed() {
		dir := filepath.Join(cmp.Or(os.Getenv("SITE_OUT"), "/tmp/kineshim-site"), strings.ReplaceAll(s.t.Name(), "/", "-"))
		err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700))
		for _, h := range hosts {
			err = errors.Join(err, h.saveLogs(dir))
		}
		if s.Logf("the hosts' journals are in %s", dir); err != nil {
			s.t.Error(err)
		}
	}
	s.hold()
	for _, server := range s.services {
		if err := server.Close(); err != nil {
			s.t.Error(err)
		}
	}
	for _, h := range hosts {
		h.PowerOff()
	}
}

// hold keeps the site running for SITE_HOLD, so that it can be inspected.
func (s *Site) hold() {
	d, err := time.ParseDuration(os.Getenv("SITE_HOLD"))
	if err != nil {
		return
	}
	flag := filepath.Join(s.Net.Dir(), "hold")
	s.must(os.WriteFile(flag, nil, 0o600))
	s.Logf("the site runs for %v, or until you remove %s. For a shell: %s node1\n"+
		"For the power button: %[3]s --power off|on node1", d, flag, s.script())
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if _, err := os.Stat(flag); err != nil {
			return
		}
		for _, h := range []*Host{s.Node1, s.Node2, s.Witness, s.Spare} {
			h.obeyButton()
		}
	}
}
