// Package enroll runs init and join on hosts in namespaces, and follows the commands that they print:
// behind Debian's ufw and firewalld, on a cloned server, with two versions of PostgreSQL, and over ssh.
package enroll

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/config"
	"kineshim/testkit/pgtest/pgbin"
	"kineshim/testkit/testenv"
)

// The test's own addresses, from which it probes.
const neighbor, stranger, pod, service = "10.88.0.254", "10.99.0.1", "10.42.1.5", "10.43.0.5"

const (
	serverDaemon  = "kineshim --config " + config.DefaultNodeFile
	witnessDaemon = "raftwitness --config " + config.DefaultWitnessFile
)

// patience allows for firewalld's start on a busy machine.
const patience = time.Minute

func shell(t *testing.T, script string, args ...string) {
	t.Helper()
	if out, err := exec.Command("sh", append([]string{"-ec", script, "-"}, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// unpackFirewalls returns a directory with Debian's packages. Installing them would start a firewall
// on this machine.
func unpackFirewalls(t *testing.T) string {
	t.Helper()
	testenv.Program(t, "apt-get")
	testenv.Program(t, "dbus-daemon")
	dir := t.TempDir()
	shell(t, `cd "$1"
		mkdir etc usr
		apt-get install --simulate --reinstall --no-install-recommends ufw firewalld >plan
		apt-get download $(awk '$1 == "Inst" {print $2}' plan)
		for deb in *.deb; do dpkg-deb --extract "$deb" .; done`, dir)
	return dir
}

// image has the directories of the unpacked packages, and of our programs.
type image struct{ packages, bin string }

func newImage(t *testing.T) image {
	t.Helper()
	testenv.Long(t, "long-test")
	testenv.Root(t)
	pgbin.Require(t)

	programs, err := cluster.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return image{unpackFirewalls(t), filepath.Dir(programs.Kineshim)}
}

// bootMembers moves the test into a network of its own, with three hosts.
func (i image) bootMembers(t *testing.T) (node1, node2, witness host) {
	t.Helper()
	testenv.PrivateNetwork(t, "ip link add lan address 02:00:00:00:00:fe up type bridge")
	shell(t, `for a; do ip address add "$a/24" dev lan; done`, neighbor, stranger, pod, service)
	return i.boot(t, "node1", "10.88.0.1"), i.boot(t, "node2", "10.88.0.2"), i.boot(t, "witness", "10.88.0.3")
}

// host has its own network, files and processes.
type host struct {
	t            *testing.T
	address, bin string
	pid          int
}

// boot starts a host on the bridge "lan".
func (i image) boot(t *testing.T, name, address string) host {
	t.Helper()
	cmd := exec.Command("unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--kill-child", "--mount-proc",
		"bash", "testdata/host.sh", i.packages, t.TempDir(), name)
	start(t, cmd).await("booted")

	h := host{t, address, i.bin, cmd.Process.Pid}
	shell(t, `ip link add "$1" type veth peer name eth0 netns "$2"; ip link set "$1" master lan up`,
		name, fmt.Sprint(h.pid))
	h.run("ip address add " + address + "/24 dev eth0; ip link set eth0 up; ip route add default via " + neighbor)
	return h
}

func (h host) command(script string) *exec.Cmd {
	cmd := exec.Command("nsenter", "--target", fmt.Sprint(h.pid), "--net", "--mount", "--uts", "--ipc",
		fmt.Sprintf("--pid=/proc/%d/ns/pid_for_children", h.pid), "sh", "-ec", script)
	cmd.Env = []string{"PATH=" + h.bin + ":/usr/sbin:/usr/bin"}
	return cmd
}

func (h host) run(script string) string {
	h.t.Helper()
	out, err := h.command(script).CombinedOutput()
	if err != nil {
		h.t.Fatalf("on %s: %s: %v\n%s", h.address, script, err, out)
	}
	return string(out)
}

func (h host) await(script string) {
	h.t.Helper()
	testenv.Within(h.t, patience, script, func() error {
		if out, err := h.command(script).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

func (h host) start(script string) output { return start(h.t, h.command(script)) }

// output is that of a running command.
type output struct {
	t    *testing.T
	path string
}

func start(t *testing.T, cmd *exec.Cmd) output {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()

	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited
		_ = cmd.Wait()

		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("%s:\n%s", cmd.Args[len(cmd.Args)-1], text)
		}
	})
	return output{t, log.Name()}
}

// await returns the output once it has the words.
func (o output) await(words string) string {
	o.t.Helper()
	var text []byte
	testenv.Within(o.t, patience, words, func() (err error) {
		if text, err = os.ReadFile(o.path); err == nil && !strings.Contains(string(text), words) {
			err = fmt.Errorf("the output is:\n%s", text)
		}
		return err
	})
	return string(text)
}
