package controlplane

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"kineshim/testkit/program"
	"kineshim/testkit/testenv"
	"kineshim/testkit/wait"
)

const (
	// eventTTL is how long the API server keeps events: briefly, so that they expire here.
	eventTTL = 45 * time.Second
	// readyWithin is the startup timeout of an API server on a busy machine.
	readyWithin = 3 * time.Minute
	// stopWithin is how long a program may take to exit. API servers would wait longer, for the
	// connections of watching clients.
	stopWithin = 10 * time.Second
)

// datastore is how an API server reaches its data.
type datastore struct{ url, ca, cert, key string }

// plane is a control plane on loopback. Its API server keeps its address when it moves.
type plane struct {
	programs, dir string
	port          int
	credentials   credentials
	config        *rest.Config
	client        *dynamic.DynamicClient

	api      *program.Child
	managers []*program.Child
}

func newPlane(t *testing.T, programs string) *plane {
	t.Helper()
	dir, err := os.MkdirTemp("", "kineshim-controlplane-")
	must(t, err)
	p := &plane{programs: programs, dir: dir, port: testenv.Port(t)}
	url := fmt.Sprintf("https://127.0.0.1:%d", p.port)
	p.credentials = newCredentials(t, p.dir, url)
	p.config = &rest.Config{Host: url, BearerToken: p.credentials.token, QPS: -1, Timeout: 30 * time.Second}
	p.config.WarningHandler = rest.NoWarnings{}
	p.config.CAFile = p.credentials.cert
	p.client, err = dynamic.NewForConfig(p.config)
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("logs and databases are kept in %s", dir)
		} else if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return p
}

// run starts one of Kubernetes' programs. Its log is in a file named after it.
func (p *plane) run(t *testing.T, name string, flags ...string) *program.Child {
	t.Helper()
	log, err := os.OpenFile(filepath.Join(p.dir, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	must(t, err)
	defer log.Close()
	cmd := exec.Command(filepath.Join(p.programs, name), flags...)
	cmd.Stdout, cmd.Stderr, cmd.Dir = log, log, p.dir
	child, err := program.Start(cmd, nil)
	must(t, err)
	return child
}

// startAPI starts the API server and waits until it is ready.
func (p *plane) startAPI(t *testing.T, d datastore) {
	t.Helper()
	flags := []string{
		"--etcd-servers=" + d.url, "--etcd-compaction-interval=1m",
		"--bind-address=127.0.0.1", fmt.Sprintf("--secure-port=%d", p.port),
		"--advertise-address=192.0.2.1", // reserved for documentation: nothing connects to it
		"--tls-cert-file=" + p.credentials.cert, "--tls-private-key-file=" + p.credentials.key,
		"--token-auth-file=" + p.credentials.tokens, "--authorization-mode=AlwaysAllow",
		"--service-account-issuer=https://e2e.example",
		"--service-account-key-file=" + p.credentials.key, "--service-account-signing-key-file=" + p.credentials.key,
		"--service-cluster-ip-range=10.0.0.0/24", "--event-ttl=" + eventTTL.String(),
	}
	if d.ca != "" {
		flags = append(flags, "--etcd-cafile="+d.ca, "--etcd-certfile="+d.cert, "--etcd-keyfile="+d.key)
	}
	p.api = p.run(t, "kube-apiserver", flags...)
	ready, err := discovery.NewDiscoveryClientForConfig(p.config)
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), readyWithin)
	defer cancel()
	err = wait.Until(ctx, "the API server is ready", func() string {
		if !p.api.Running() {
			cancel()
			return "it has exited"
		}
		body, err := ready.RESTClient().Get().AbsPath("/readyz").DoRaw(ctx)
		if err != nil {
			return fmt.Sprintf("%v %s", err, body)
		}
		return ""
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, p.endOfLog("kube-apiserver"))
	}
}

// startManagers starts the controllers and the scheduler, which listen on no port.
func (p *plane) startManagers(t *testing.T) {
	t.Helper()
	access, port := "--kubeconfig="+p.credentials.kubeconfig, "--secure-port=0"
	p.managers = []*program.Child{
		p.run(t, "kube-controller-manager", access, port,
			"--service-account-private-key-file="+p.credentials.key, "--root-ca-file="+p.credentials.cert),
		p.run(t, "kube-scheduler", access, port),
	}
}

// stop stops the running programs while the datastore is still up.
func (p *plane) stop(t *testing.T) {
	t.Helper()
	p.stopManagers(t)
	p.stopAPI(t)
}

func (p *plane) stopManagers(t *testing.T) {
	t.Helper()
	for _, m := range p.managers {
		if err := m.Stop(stopWithin); err != nil {
			t.Error(err)
		}
	}
	p.managers = nil
}

func (p *plane) stopAPI(t *testing.T) {
	t.Helper()
	if p.api == nil {
		return
	}
	if err := p.api.Stop(stopWithin); err != nil {
		t.Error(err)
	}
	p.api = nil
}

func (p *plane) endOfLog(name string) string {
	b, err := os.ReadFile(filepath.Join(p.dir, name+".log"))
	if err != nil {
		return err.Error()
	}
	return string(b[max(0, len(b)-4000):])
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
