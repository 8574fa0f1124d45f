// Command kv reads and writes keys as Kubernetes does, with transactions that compare revisions,
// for trying out an endpoint.
package main

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"

	"kineshim/integration/harness/audit"
	"kineshim/internal/pki/clientcerts"
	"kineshim/testkit/program"
)

const usage = `usage: kv [--endpoint URL] [--certificates DIR] [--timeout 10s] COMMAND
  put KEY VALUE   create or replace
  get KEY
  list PREFIX
  delete KEY
  watch PREFIX    from now on; Ctrl-C stops it
  fill PREFIX N   write N keys, about three a second, and show how long each takes

DIR holds the certificate for an https:// endpoint: the clients directory of a data node.
The default is that of make run, or else this machine's.
`

func main() { program.Main("kv", run) }

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("kv", flag.ContinueOnError)
	flags.Usage = func() { fmt.Fprint(flags.Output(), usage) }
	endpoint := flags.String("endpoint", "https://127.0.0.1:2379", "")
	certificates := flags.String("certificates", "", "")
	timeout := flags.Duration("timeout", 10*time.Second, "")
	if err := flags.Parse(args); err != nil {
		return err
	}
	args = flags.Args()
	want := map[string]int{"put": 3, "get": 2, "list": 2, "delete": 2, "watch": 2, "fill": 3}
	if len(args) == 0 || want[args[0]] != len(args) {
		flags.Usage()
		return errors.New("unknown command or wrong number of arguments")
	}
	config := audit.ClientConfig([]string{*endpoint})
	var err error
	if strings.HasPrefix(*endpoint, "https:") {
		if config.TLS, err = clientTLS(clientcerts.Dir(*certificates)); err != nil {
			return err
		}
	}
	c, err := kubernetes.New(config)
	if err != nil {
		return err
	}
	defer c.Close()
	switch args[0] {
	case "watch":
		return watch(ctx, c.Client, args[1], out)
	case "fill":
		return fill(ctx, c, args[1], args[2], *timeout, out)
	}
	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()
	switch args[0] {
	case "put":
		return put(ctx, c, args[1], args[2], out)
	case "list":
		return list(ctx, c, args[1], out)
	}
	now, err := c.Get(ctx, args[1], kubernetes.GetOptions{})
	switch {
	case err != nil:
		return fmt.Errorf("get: %w", err)
	case now.KV == nil:
		return fmt.Errorf("no key %q (at revision %d)", args[1], now.Revision)
	case args[0] == "delete":
		return remove(ctx, c, now.KV, out)
	}
	_, err = fmt.Fprintf(out, "%s\n", now.KV.Value)
	return err
}

// clientTLS uses the certificate in the directory; "" means the first one that is found.
func clientTLS(dir clientcerts.Dir) (*tls.Config, error) {
	if dir == "" {
		dir = clientcerts.In("run/a")
		if _, err := os.Stat(string(dir)); err != nil {
			dir = clientcerts.In("/var/lib/kineshim")
		}
	}
	return transport.TLSInfo{TrustedCAFile: dir.CA(), CertFile: dir.Cert(), KeyFile: dir.Key()}.ClientConfig()
}

// put compares the revision that it replaces, and retries if another client wrote first.
func put(ctx context.Context, c *kubernetes.Client, key, value string, out io.Writer) error {
	for {
		now, err := c.Get(ctx, key, kubernetes.GetOptions{})
		if err != nil {
			return fmt.Errorf("get: %w", err)
		}
		resp, err := c.OptimisticPut(ctx, key, []byte(value), now.KV.GetModRevision(),
			kubernetes.PutOptions{GetOnFailure: true})
		if err != nil {
			return fmt.Errorf("put: %w (it may have been applied; check with get)", err)
		}
		if resp.Succeeded {
			_, err := fmt.Fprintf(out, "revision %d\n", resp.Revision)
			return err
		}
	}
}

func list(ctx context.Context, c *kubernetes.Client, prefix string, out io.Writer) error {
	resp, err := c.List(ctx, prefix, kubernetes.ListOptions{})
	if err != nil {
		return fmt.Errorf("list: %w", err)
	}
	for _, kv := range resp.Kvs {
		fmt.Fprintf(out, "%d\t%s\t%s\n", kv.ModRevision, kv.Key, kv.Value)
	}
	return nil
}

func remove(ctx context.Context, c *kubernetes.Client, kv *mvccpb.KeyValue, out io.Writer) error {
	resp, err := c.OptimisticDelete(ctx, string(kv.Key), kv.ModRevision, kubernetes.DeleteOptions{GetOnFailure: true})
	switch {
	case err != nil:
		return fmt.Errorf("delete: %w (it may have been applied; check with get)", err)
	case !resp.Succeeded:
		return errors.New("delete: another client changed the key concurrently")
	}
	_, err = fmt.Fprintf(out, "revision %d\n", resp.Revision)
	return err
}

func watch(ctx context.Context, c *clientv3.Client, prefix string, out io.Writer) error {
	now, err := c.Get(ctx, prefix) // for the revision: kine replays everything to a watch that names none
	if err != nil {
		return fmt.Errorf("watch: %w", err)
	}
	events := c.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(now.Header.Revision+1))
	for resp := range events {
		if err := resp.Err(); err != nil {
			return fmt.Errorf("watch: %w", err)
		}
		for _, ev := range resp.Events {
			fmt.Fprintf(out, "%s\t%d\t%s\t%s\n", ev.Type, ev.Kv.ModRevision, ev.Kv.Key, ev.Kv.Value)
		}
	}
	return nil
}
