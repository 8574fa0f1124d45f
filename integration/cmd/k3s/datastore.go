package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"time"

	"github.com/k3s-io/kine/pkg/drivers/sqlite"
	"github.com/sirupsen/logrus"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"kineshim/integration/harness/plainkine"
	"kineshim/testkit/wait"
)

// k3s exits after an error from the datastore.
const (
	// connectTimeout limits the MemberList with which k3s, since 1.37, tests each new client.
	connectTimeout = 5 * time.Second
	// requestTimeout limits any other request.
	requestTimeout = 20 * time.Second
)

// datastore is where the API server keeps its objects.
type datastore struct {
	endpoints     []string
	ca, cert, key string
	embeddedEtcd  bool
	close         func()
}

// openDatastore selects a datastore in k3s's order, and starts it unless it is external.
func (s *server) openDatastore(ctx context.Context) (datastore, error) {
	endpoint := s.config.last("datastore-endpoint")
	switch {
	case exists(s.path("db/etcd/member/wal")), endpoint == "" && s.config.last("cluster-init") == "true":
		return s.startEtcd(ctx)
	case strings.HasPrefix(endpoint, "http"):
		return datastore{
			endpoints: strings.Split(endpoint, ","), ca: s.config.last("datastore-cafile"),
			cert: s.config.last("datastore-certfile"), key: s.config.last("datastore-keyfile"), close: func() {},
		}, nil
	case endpoint != "":
		return startKine(endpoint)
	}
	return s.startSQLite()
}

func (s *server) startSQLite() (datastore, error) {
	if err := os.MkdirAll(s.path("db"), 0o700); err != nil {
		return datastore{}, err
	}
	return startKine("sqlite://" + s.path("db/state.db") + "?" + sqlite.DefaultParams)
}

func startKine(dsn string) (datastore, error) {
	logrus.SetLevel(logrus.WarnLevel)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return datastore{}, err
	}
	if _, err := plainkine.Start(l, plainkine.Options{DSN: dsn, Connections: 20, Retain: 1000}); err != nil {
		return datastore{}, fmt.Errorf("creating storage endpoint: %w", err)
	}
	// It is never stopped: k3s just exits, and leaves SQLite's WAL behind.
	return datastore{endpoints: []string{"http://" + l.Addr().String()}, close: func() {}}, nil
}

// startEtcd starts the embedded etcd. A new one takes over the data of an existing state.db.
func (s *server) startEtcd(ctx context.Context) (datastore, error) {
	migrates := !exists(s.path("db/etcd/member/wal")) && exists(s.path("db/state.db"))
	if err := s.issueEtcdCertificates(); err != nil {
		return datastore{}, err
	}
	tls := func(name string) string { return s.path("tls/etcd/" + name) }
	urls := "https://127.0.0.1:2379,https://" + net.JoinHostPort(s.address, "2379")
	etcd, err := s.start(ctx, "etcd", etcdProgram, "--data-dir="+s.path("db/etcd"), "--log-level=error",
		"--listen-client-urls="+urls, "--advertise-client-urls="+urls, "--listen-peer-urls=http://127.0.0.1:2380",
		"--cert-file="+tls("server-client.crt"), "--key-file="+tls("server-client.key"),
		"--client-cert-auth", "--trusted-ca-file="+tls("server-ca.crt"))
	if err != nil {
		return datastore{}, err
	}
	d := datastore{
		endpoints: []string{"https://127.0.0.1:2379"}, embeddedEtcd: true,
		ca: tls("server-ca.crt"), cert: tls("client.crt"), key: tls("client.key"),
		close: func() {
			if err := etcd.Stop(requestTimeout); err != nil {
				log.Print(err)
			}
		},
	}
	err = wait.Until(ctx, "etcd responds", func() string {
		return problem(d.with(ctx, func(ctx context.Context, c *clientv3.Client) error {
			_, err := c.Get(ctx, "/")
			return err
		}))
	})
	if err == nil && migrates {
		err = s.migrateSQLite(ctx, d)
	}
	return d, err
}

func (s *server) migrateSQLite(ctx context.Context, to datastore) error {
	log.Print("Migrating content from sqlite to etcd")
	from, err := s.startSQLite()
	if err != nil {
		return err
	}
	all, err := from.list(ctx, "/registry/")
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

// with calls f with a client of its own, as each phase of k3s's start does.
func (d datastore) with(ctx context.Context, f func(context.Context, *clientv3.Client) error) error {
	config := clientv3.Config{
		Endpoints: d.endpoints, DialTimeout: connectTimeout, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithNoProxy()},
	}
	if d.ca != "" || d.cert != "" {
		var err error
		files := transport.TLSInfo{TrustedCAFile: d.ca, CertFile: d.cert, KeyFile: d.key}
		if config.TLS, err = files.ClientConfig(); err != nil {
			return err
		}
	}
	c, err := clientv3.New(config)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := testConnection(ctx, c); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return f(ctx, c)
}

func testConnection(ctx context.Context, c *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if _, err := c.MemberList(ctx); err != nil {
		return fmt.Errorf("list the datastore's members: %w", err)
	}
	return nil
}

func (d datastore) list(ctx context.Context, prefix string) (r *clientv3.GetResponse, err error) {
	err = d.with(ctx, func(ctx context.Context, c *clientv3.Client) error {
		r, err = c.Get(ctx, prefix, clientv3.WithPrefix())
		return err
	})
	return r, err
}

// ifUnchanged performs op if the key's mod revision is the given one, and reports whether it did.
func (d datastore) ifUnchanged(ctx context.Context, revision int64, op clientv3.Op) (done bool, err error) {
	key := string(op.KeyBytes())
	err = d.with(ctx, func(ctx context.Context, c *clientv3.Client) error {
		txn := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", revision)).Then(op)
		if revision != 0 {
			txn = txn.Else(clientv3.OpGet(key))
		}
		r, err := txn.Commit()
		done = err == nil && r.Succeeded
		return err
	})
	return done, err
}

// problem adapts an error to wait.Until.
func problem(err error) string {
	if err != nil {
		return err.Error()
	}
	return ""
}
