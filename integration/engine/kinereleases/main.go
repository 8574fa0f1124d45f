// Command kine runs plain kine on PostgreSQL. The tests in integration/engine/handover build it in several
// versions: from 0.17 on with go.mod, older ones with old.mod, whose dependencies are the
// product's. It exits when its standard input closes.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"os"

	"github.com/k3s-io/kine/pkg/server"
	"github.com/sirupsen/logrus"
	"google.golang.org/grpc"
)

// connections is the pool's size. kine has no limit by default.
const connections = 5

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "kine:", err)
		os.Exit(1)
	}
}

func run() error {
	dsn := flag.String("dsn", "", "postgres://… of the database")
	listen := flag.String("listen", "127.0.0.1:0", "host:port to serve at, printed when kine answers")
	flag.Parse()
	logrus.SetLevel(logrus.WarnLevel)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	backend, err := open(ctx, *dsn)
	if err != nil {
		return fmt.Errorf("open the database: %w", err)
	}
	if err := backend.Start(ctx); err != nil {
		return fmt.Errorf("start: %w", err)
	}
	s := grpc.NewServer()
	bridge(backend).Register(s)
	l, err := net.Listen("tcp", *listen)
	if err != nil {
		return err
	}
	fmt.Println(l.Addr())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // until the parent process exits or closes it
		s.Stop()
	}()
	return s.Serve(l)
}

var _ func(server.Backend) *server.KVServerBridge = bridge
