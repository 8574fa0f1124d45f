// Command kineserver runs plain kine on PostgreSQL, for comparisons with kineshim.
package main

import (
	"context"
	"flag"
	"io"
	"net"

	"github.com/sirupsen/logrus"

	"kineshim/integration/harness/plainkine"
	"kineshim/testkit/program"
)

func main() { program.Main("kineserver", run) }

func run(ctx context.Context, args []string, _ io.Writer) error {
	flags := flag.NewFlagSet("kineserver", flag.ContinueOnError)
	o := plainkine.Options{Connections: 20, Retain: 1000}
	flags.StringVar(&o.DSN, "dsn", "", "postgres://… of the database")
	listen := flags.String("listen", "127.0.0.1:2379", "host:port to serve at")
	if err := flags.Parse(args); err != nil {
		return err
	}
	logrus.SetLevel(logrus.WarnLevel)
	l, err := net.Listen("tcp", *listen)
	if err != nil {
		return err
	}
	kine, err := plainkine.Start(l, o)
	if err != nil {
		return err
	}
	<-ctx.Done()
	return kine.Stop()
}
