package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/testenv"
)

// hangingSite has what an operator's configuration refers to.
type hangingSite struct {
	t   *testing.T
	dir string
	// yaml is added to the data nodes' configurations, and stall runs once they are armed.
	yaml  map[string]string
	stall []func(*rig)
}

// optionalParts each configure something that the daemon waits for, and make it hang. Name servers
// hang in package lab, and a power switch and Kubernetes itself in package site.
var optionalParts = map[string]func(*hangingSite){
	"hook": func(s *hangingSite) {
		s.configure("vips: [{address: 192.0.2.50, hook_only: true, hook_timeout: 5m, hook: [%s]}]", s.sleeper("hook"))
	},
	"alarms": func(s *hangingSite) {
		s.configure("alarms: {command: [%s], webhooks: [{url: 'http://%s/'}, {url_file: %s}]}",
			s.sleeper("alarm"), s.silentServer(), s.stallingFile("url", "http://"+s.silentServer()))
	},
	"API server": func(s *hangingSite) {
		ca := s.stallingFile("api-ca", "")
		s.writeCertificate(ca, filepath.Join(s.dir, "unused.key"))
		for _, node := range cluster.DataNodes {
			s.yaml[node] += fmt.Sprintf("apiserver: {listen: '127.0.0.1:%d', servers: ['%s'], ca_file: %s}\n",
				testenv.Port(s.t), s.silentServer(), ca)
		}
	},
	"files": func(s *hangingSite) {
		cert, key, password := s.stallingFile("crt", ""), s.stallingFile("key", ""), s.stallingFile("pw", clerkPassword)
		s.writeCertificate(cert, key)
		s.configure("page: {password_file: %s}", password)
		for _, node := range cluster.DataNodes {
			s.yaml[node] += fmt.Sprintf("applications: {listen: ['127.0.0.1:%d'], cert_file: %s, key_file: %s, "+
				"databases: [{name: shop, password_file: %s}]}\n", testenv.Port(s.t), cert, key, password)
		}
	},
	"log output": func(s *hangingSite) {
		s.stall = append(s.stall, func(r *rig) {
			blocked := shared.binaries
			blocked.Kineshim = s.script("kineshim",
				fmt.Sprintf(`[ "$1" != --config ] || exec 2>%s; exec %s "$@"`, s.fullPipe(), blocked.Kineshim))
			for _, node := range cluster.DataNodes {
				r.Use(node, blocked)
				must(s.t, r.Stop(s.t.Context(), node))
				must(s.t, r.Start(s.t.Context(), node))
				r.waitArmed(s.t)
			}
		})
	},
}

// Everything hangs at once. With KINESHIM_LONG=1, each part also hangs alone.
func TestHangingOptionalParts_DoNotBlockTheCore(t *testing.T) {
	testenv.Cluster(t, "cluster-test")
	t.Parallel()
	all := slices.Sorted(maps.Keys(optionalParts))
	runs := [][]string{all}
	if long() {
		runs = slices.AppendSeq(runs, slices.Chunk(all, 1))
	}
	for _, parts := range runs {
		t.Run(strings.Join(parts, "+"), func(t *testing.T) {
			dir, err := os.MkdirTemp("", "kineshim-hang-")
			must(t, err)
			t.Cleanup(func() { os.RemoveAll(dir) })
			must(t, os.Chmod(dir, 0o755)) // the service may run as another user
			s := &hangingSite{t: t, dir: dir, yaml: map[string]string{}}
			for _, part := range parts {
				optionalParts[part](s)
			}
			r, ctx := ownCluster(t, func(o *cluster.Options) { o.Extra = s.yaml })
			for _, stall := range slices.Backward(s.stall) {
				stall(r)
			}
			requireCoreWorks(ctx, t, r)
		})
	}
}

func requireCoreWorks(ctx context.Context, t *testing.T, r *rig) {
	l := r.startLoad(t)
	old := r.primary(t)
	must(t, r.KillNode(old))
	l.waitWrite(t, cluster.Other(old), failoverWithin)

	must(t, r.KillPostgres(cluster.Other(old))) // the only copy, so it must be restarted
	l.waitWrite(t, cluster.Other(old), failoverWithin)

	must(t, r.Start(ctx, old))
	r.waitArmed(t)
	stopping, cancel := context.WithTimeout(ctx, failoverWithin)
	defer cancel()
	must(t, r.Stop(stopping, cluster.Other(old)))
	l.waitWrite(t, old, failoverWithin)
	must(t, r.Start(ctx, cluster.Other(old)))
	l.finish(t)
}

func (s *hangingSite) configure(format string, args ...any) {
	for _, node := range cluster.DataNodes {
		s.yaml[node] += fmt.Sprintf(format+"\n", args...)
	}
}

func (s *hangingSite) script(name, body string) string {
	path := filepath.Join(s.dir, name)
	must(s.t, os.WriteFile(path, []byte("#!/bin/sh\n"+body+"\n"), 0o755))
	return path
}

func (s *hangingSite) sleeper(name string) string {
	return s.script(name, "trap '' TERM; exec sleep 600")
}

// silentServer returns an address that takes connections, and never answers.
func (s *hangingSite) silentServer() string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(s.t, err)
	s.t.Cleanup(func() { ln.Close() })
	return ln.Addr().String()
}

// stallingFile returns a file that later becomes a named pipe without a writer. Opening that blocks,
// as on a dead mount.
func (s *hangingSite) stallingFile(name, content string) string {
	path := filepath.Join(s.dir, name)
	must(s.t, os.WriteFile(path, []byte(content), 0o600))
	s.stall = append(s.stall, func(*rig) {
		must(s.t, syscall.Mkfifo(path+".new", 0o600))
		must(s.t, os.Rename(path+".new", path))
	})
	return path
}

func (s *hangingSite) writeCertificate(certFile, keyFile string) {
	ca := newAuthority(s.t)
	writePair(s.t, certFile, keyFile, tls.Certificate{Certificate: [][]byte{ca.cert.Raw}, PrivateKey: ca.key})
}

// fullPipe returns a named pipe whose reader never reads.
func (s *hangingSite) fullPipe() string {
	path := filepath.Join(s.dir, "log")
	must(s.t, syscall.Mkfifo(path, 0o600))
	must(s.t, os.Chmod(path, 0o666))
	fd, err := syscall.Open(path, syscall.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	must(s.t, err)
	s.t.Cleanup(func() { syscall.Close(fd) })
	for err == nil {
		_, err = syscall.Write(fd, make([]byte, 4096))
	}
	return path
}
