// Command engineserver runs etcd endpoints, each with its own engine and database in one throw-away
// PostgreSQL, for tests that don't link the engine. They request endpoints over HTTP, at the
// address in the first line of output:
//
//	control=127.0.0.1:PORT
//
// It exits, and stops everything that it started, when its standard input closes or on SIGTERM.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/kine"
	"kineshim/kineshim/native"
	"kineshim/testkit/enginehost"
	"kineshim/testkit/program"
)

// For the native engine, progress is the interval of progress notifications to idle watches; 0
// means the default.
var engines = map[string]func(progress time.Duration) engine.Factory{
	"native": func(progress time.Duration) engine.Factory {
		return native.Factory(native.Config{WatchProgressEvery: progress})
	},
	"kine": func(time.Duration) engine.Factory { return kine.Start },
}

// drainTimeout is how long control calls in flight may take when the server shuts down.
const drainTimeout = 5 * time.Second

func main() {
	program.Main("engineserver", func(ctx context.Context, args []string, out io.Writer) error {
		return run(ctx, args, os.Stdin, out)
	})
}

func run(ctx context.Context, args []string, in io.Reader, out io.Writer) (err error) {
	flags := flag.NewFlagSet("engineserver", flag.ContinueOnError)
	name := flags.String("engine", "native", "native or kine")
	level := slog.LevelWarn
	flags.TextVar(&level, "log-level", level, "level of the engines' log on standard error")
	if err := flags.Parse(args); err != nil {
		return err
	}
	factory := engines[*name]
	if factory == nil || flags.NArg() > 0 {
		return errors.New("usage: engineserver [--engine native|kine] [--log-level warn]")
	}
	farm, err := enginehost.NewFarm(factory(0),
		slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level})))
	if err != nil {
		return err
	}
	stores := &stores{farm: farm, engine: factory}
	defer func() { err = errors.Join(err, stores.close()) }()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := &http.Server{Handler: stores.control(), ReadHeaderTimeout: drainTimeout}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	fmt.Fprintf(out, "control=%s\n", listener.Addr())
	select {
	case err := <-served:
		return err
	case <-closed(in):
	case <-ctx.Done():
	}
	drain, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	if err := server.Shutdown(drain); err != nil {
		_ = server.Close() // calls that are still running fail when their database is removed
	}
	<-served
	return nil
}

// closed is closed at the end of the input. Its goroutine may outlive the server; it exits with the
// process.
func closed(in io.Reader) <-chan struct{} {
	end := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, in)
		close(end)
	}()
	return end
}
