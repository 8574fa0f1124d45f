package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/testkit/wait"
)

// joinPort is where a server with embedded etcd offers its encrypted bootstrap data. k3s does that on
// the API's port, which here belongs to the API server.
const joinPort = "6445"

// startEtcd starts the embedded etcd. A new one joins the server that is configured, or else takes over
// the data of an existing state.db.
func (s *server) startEtcd(ctx context.Context) (datastore, error) {
	isNew := !exists(s.path("db/etcd/member/wal"))
	joins := isNew && s.config.last("server") != ""

	members, state := s.name+"="+s.peerURL(), "new"
	var err error
	if joins {
		state = "existing"
		members, err = s.joinEtcd(ctx)
	} else {
		err = s.issueEtcdCertificates()
	}
	if err != nil {
		return datastore{}, err
	}

	d := s.etcdAt("127.0.0.1")
	urls := "https://127.0.0.1:2379,https://" + net.JoinHostPort(s.address, "2379")
	etcd, err := s.start(ctx, "etcd", etcdProgram, "--data-dir="+s.path("db/etcd"), "--log-level=error",
		"--name="+s.name, "--initial-cluster="+members, "--initial-cluster-state="+state,
		"--heartbeat-interval=500", "--election-timeout=5000",
		"--listen-peer-urls="+s.peerURL(), "--initial-advertise-peer-urls="+s.peerURL(),
		"--listen-client-urls="+urls, "--advertise-client-urls="+urls, "--client-cert-auth", "--trusted-ca-file="+d.ca,
		"--cert-file="+s.path("tls/etcd/server-client.crt"), "--key-file="+s.path("tls/etcd/server-client.key"))
	if err != nil {
		return datastore{}, err
	}
	d.close = func() {
		if err := etcd.Stop(requestTimeout); err != nil {
			log.Print(err)
		}
	}

	err = wait.Until(ctx, "etcd responds", func() string {
		return problem(d.with(ctx, func(ctx context.Context, c *clientv3.Client) error {
			_, err := c.Get(ctx, "/")
			return err
		}))
	})
	if err != nil {
		return d, err
	}
	if isNew && !joins && exists(s.path("db/state.db")) {
		if err := s.migrateSQLite(ctx, d); err != nil {
			return d, err
		}
	}
	return d, s.offerBootstrapData(ctx, d)
}

func (s *server) peerURL() string { return "http://" + net.JoinHostPort(s.address, "2380") }

// etcdAt returns the embedded etcd of a server of this cluster.
func (s *server) etcdAt(host string) datastore {
	return datastore{
		endpoints: []string{"https://" + net.JoinHostPort(host, "2379")}, embeddedEtcd: true,
		ca: s.path("tls/etcd/server-ca.crt"), cert: s.path("tls/etcd/client.crt"), key: s.path("tls/etcd/client.key"),
	}
}

// offerBootstrapData serves joinPort until ctx is canceled.
func (s *server) offerBootstrapData(ctx context.Context, d datastore) error {
	ln, err := net.Listen("tcp", net.JoinHostPort(s.address, joinPort))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = ln.Close() })

	go func() {
		s.fail(http.Serve(ln, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			stored, err := d.list(r.Context(), "/bootstrap/")
			if err != nil || len(stored.Kvs) == 0 {
				http.Error(w, "no bootstrap data", http.StatusServiceUnavailable)
				return
			}
			_, _ = w.Write(stored.Kvs[0].Value) // the other server can't decrypt a part
		})))
	}()
	return nil
}

// joinEtcd gets the cluster's CAs, and adds this server as a member. It returns etcd's initial-cluster.
func (s *server) joinEtcd(ctx context.Context) (string, error) {
	other, err := url.Parse(s.config.last("server"))
	if err != nil {
		return "", err
	}
	token, err := s.config.secret("token")
	if err != nil {
		return "", err
	}
	sealed, err := fetchBootstrapData(other.Hostname())
	if err != nil {
		return "", fmt.Errorf("failed to get bootstrap data: %w", err)
	}
	if err := s.reconcile(password(token), sealed); err != nil {
		return "", err
	}
	if err := s.issueEtcdCertificates(); err != nil {
		return "", err
	}

	members := []string{s.name + "=" + s.peerURL()}
	err = s.etcdAt(other.Hostname()).with(ctx, func(ctx context.Context, c *clientv3.Client) error {
		added, err := c.MemberAdd(ctx, []string{s.peerURL()})
		if err != nil {
			return err
		}
		for _, m := range added.Members {
			if m.ID != added.Member.ID {
				members = append(members, m.Name+"="+m.PeerURLs[0])
			}
		}
		return nil
	})
	return strings.Join(members, ","), err
}

func fetchBootstrapData(host string) ([]byte, error) {
	client := http.Client{Timeout: requestTimeout, Transport: &http.Transport{}}
	response, err := client.Get("http://" + net.JoinHostPort(host, joinPort))
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, errors.New(response.Status)
	}
	return io.ReadAll(response.Body)
}

func (s *server) migrateSQLite(ctx context.Context, to datastore) error {
	log.Print("Migrating content from sqlite to etcd")
	from, err := s.startSQLite()
	if err != nil {
		return err
	}
	all, err := from.list(ctx, "/registry/")
	from.close()
	if err != nil {
		return err
	}
	err = to.with(ctx, func(ctx context.Context, c *clientv3.Client) error {
		for _, kv := range all.Kvs {
			if _, err := c.Put(ctx, string(kv.Key), string(kv.Value)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return os.Rename(s.path("db/state.db"), s.path("db/state.db.migrated"))
}
