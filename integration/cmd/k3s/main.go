// Command k3s stands in for a k3s server in the site lab. It runs Kubernetes' real programs and
// containerd, and behaves like k3s wherever that matters to a datastore:
//
//   - It reads k3s's configuration files, flags and environment.
//   - It uses an external etcd, kine on SQLite or PostgreSQL, or embedded etcd, which other servers can join.
//   - It keeps its CAs and passwords under /bootstrap/, encrypted with the token, and exits if the
//     token is wrong or a file on disk is newer.
//   - It caches its serving certificate, checks node passwords and, with embedded etcd, puts a
//     finalizer on nodes.
//   - With secrets-encryption, it generates a key if it has none, but never updates /bootstrap/.
//   - Its private admin kubeconfig has a loopback port. With write-kubeconfig, k3s.yaml is a link.
//   - It publishes its flags on its Node, and doesn't compare them with another server's.
//   - It exits if node-ip isn't its own, or if flannel-iface has several addresses.
//   - It exits if node-ip lacks a family of cluster-cidr, or if its Node has another machine's address.
//     Only a cloud controller that has run for 15 s changes a Node's address.
//   - It publishes flannel's backend and address on its Node, but routes without a tunnel.
//   - At each start, it also connects to an external etcd with its own etcd CA, and ignores the failure.
//   - With disable-agent, it has no kubelet, containerd or Node.
//   - It exits when one of its parts does, or when it can't renew the leader lease k3s. Pods keep running.
//   - It closes SQLite when it exits, which deletes the WAL.
//
// It has no supervisor API. An agent only checks its flags and takes the kubelet's port. It installs no
// add-ons. It shares no code with the product, so that each checks the other's reading of k3s.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"kineshim/testkit/program"
)

// Where the lab puts what k3s has built in.
const (
	kubernetesDir = "/lab/files/kubernetes"
	runtimeDir    = "/lab/files/runtime"
	etcdProgram   = "/lab/bin/etcd"
	// versionFile has the version that the installer was asked for.
	versionFile = "/usr/local/lib/k3s.version"
)

const adminKubeconfig = "/etc/rancher/k3s/k3s.yaml"

func main() { program.Main("k3s", run) }

func run(ctx context.Context, args []string, out io.Writer) error {
	if filepath.Base(os.Args[0]) == "kubectl" {
		return kubectl(args)
	}
	switch command, _, _ := strings.Cut(strings.Join(args, " "), " "); command {
	case "--version", "-v":
		version, err := os.ReadFile(versionFile)
		fmt.Fprintf(out, "k3s version %s (00000000)\ngo version go1.24.9\n", strings.TrimSpace(string(version)))
		return err
	case "kubectl":
		return kubectl(args[1:])
	case "server":
		if err := serve(ctx, args[1:]); ctx.Err() == nil {
			return err
		}
		return nil
	case "agent":
		return runAgent(ctx, args[1:])
	default:
		return fmt.Errorf("the stand-in has no command %q: only server, agent, kubectl and --version", command)
	}
}

func kubectl(args []string) error {
	if err := os.Setenv("KUBECONFIG", cmp.Or(os.Getenv("KUBECONFIG"), adminKubeconfig)); err != nil {
		return err
	}
	return syscall.Exec(kubernetesDir+"/kubectl", append([]string{"kubectl"}, args...), os.Environ())
}

// server is a running k3s server.
type server struct {
	config config
	// dir is the directory "server" in k3s's data directory.
	dir, name, address string
	// flannel has flannel's annotations for the Node.
	flannel map[string]string
	// fail stops the server.
	fail context.CancelCauseFunc
}

func (s *server) path(name string) string { return filepath.Join(s.dir, name) }

func serve(ctx context.Context, args []string) error {
	c, err := loadConfig(args)
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s := &server{config: c, dir: filepath.Join(cmp.Or(c.last("data-dir"), "/var/lib/rancher/k3s"), "server"), fail: fail}
	if s.name, s.address, err = c.node(); err != nil {
		return err
	}
	store, err := s.openDatastore(ctx)
	if err == nil {
		defer store.close()
		err = s.runParts(ctx, store)
	}
	return cmp.Or(context.Cause(ctx), err)
}

// notifyReady tells systemd that the service has started.
func notifyReady() error {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return err
	}
	_, err = conn.Write([]byte("READY=1"))
	return errors.Join(err, conn.Close())
}

// writeFile writes a private file, and creates its directory.
func writeFile(path string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o600)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
