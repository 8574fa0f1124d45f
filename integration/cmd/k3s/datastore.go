package main

import (
	"context"
	"crypto/tls"
	"database/sql"
	"errors"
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
	_ "modernc.org/sqlite" // registers the driver

	"kineshim/integration/harness/plainkine"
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
	asksForEtcd := s.config.last("cluster-init") == "true" || s.config.last("server") != ""
	switch {
	case exists(s.path("db/etcd/member/wal")), endpoint == "" && asksForEtcd:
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
	d, err := startKine("sqlite://" + s.path("db/state.db") + "?" + sqlite.DefaultParams)
	stopKine := d.close
	d.close = func() {
		stopKine()
		if err := deleteWAL(s.path("db/state.db")); err != nil {
			log.Print(err)
		}
	}
	return d, err
}

// deleteWAL lets SQLite delete the WAL of a closed database, as it does in k3s 1.37. The kine in this
// program is newer, and asks SQLite to keep that file.
//
// Only the last connection deletes it, and kine's may outlive its stop while they finish a query.
func deleteWAL(path string) error {
	for began := time.Now(); exists(path + "-wal"); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > requestTimeout {
			return fmt.Errorf("%s is still in use", path)
		}
		if err := checkpoint(path); err != nil {
			return err
		}
	}
	return nil
}

func checkpoint(path string) error {
	db, err := sql.Open("sqlite", path+"?_pragma=busy_timeout(5000)")
	if err != nil {
		return err
	}
	_, err = db.Exec("PRAGMA wal_checkpoint")
	return errors.Join(err, db.Close())
}

func startKine(dsn string) (datastore, error) {
	logrus.SetLevel(logrus.WarnLevel)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return datastore{}, err
	}
	kine, err := plainkine.Start(l, plainkine.Options{DSN: dsn, Connections: 20, Retain: 1000})
	if err != nil {
		return datastore{}, fmt.Errorf("creating storage endpoint: %w", err)
	}
	stop := func() {
		if err := kine.Stop(); err != nil {
			log.Print(err)
		}
	}
	return datastore{endpoints: []string{"http://" + l.Addr().String()}, close: stop}, nil
}

// dialWithOwnCA does what k3s does when it is asked for its API servers, as at each start: it connects
// to the first endpoint as if that were its embedded etcd. An external one's certificate fails that check.
func (s *server) dialWithOwnCA(ctx context.Context, d datastore) error {
	address, isTLS := strings.CutPrefix(d.endpoints[0], "https://")
	if !isTLS {
		return nil
	}
	config, err := transport.TLSInfo{TrustedCAFile: s.path("tls/etcd/server-ca.crt")}.ClientConfig()
	if err != nil {
		return err
	}

	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: connectTimeout}, Config: config}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return conn.Close()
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
