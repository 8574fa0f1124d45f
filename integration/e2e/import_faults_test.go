package e2e

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/kinedb"
)

const (
	// manyObjects of 1 KiB take a few seconds to import.
	manyObjects = 20_000
	imported    = "/registry/imported/"
	// importEndsWithin is the timeout for a disrupted import.
	importEndsWithin = 2 * time.Minute
)

// Imports are interrupted midway. The cluster must then hold either all of the source or all that
// it held before, and the next import must succeed.
func TestBrokenImport_LeavesBothSidesUsable(t *testing.T) {
	r := armed(t)
	source := filepath.Join(t.TempDir(), "state.db")
	must(t, kinedb.WriteSQLite(t.Context(), source, &snapshot.Content{
		Header: snapshot.Header{Revision: manyObjects},
		Rows: func(_ context.Context, yield func(snapshot.Row) error) error {
			for i := range int64(manyObjects) {
				row := snapshot.Row{Key: fmt.Sprintf("%s%05d", imported, i), Create: i + 1, Mod: i + 1, Version: 1}
				row.Value = bytes.Repeat([]byte{byte(i)}, 1024)
				if err := yield(row); err != nil {
					return err
				}
			}
			return nil
		},
	}))
	whole := r.importAll(t, source)
	for _, c := range []struct {
		name string
		at   float64 // fraction of the time that writing takes, after the source has been read
		kill func(importing *exec.Cmd) error
	}{
		{"shimctl in the middle", 0.5, killProcess},
		{"primary at the beginning", 0, r.restartPrimary},
		{"primary in the middle", 0.5, r.restartPrimary},
		{"primary near the end", 0.9, r.restartPrimary},
		{"primary while comparing", 1.2, r.restartPrimary},
	} {
		t.Run(c.name, func(t *testing.T) {
			r.clear(t)
			r.create(t, cluster.B, "/registry/pods/before")
			said, _ := r.disturbedImport(t, source, time.Duration(c.at*float64(whole)), c.kill)
			r.waitArmed(t)
			// The primary may still be writing what a killed shimctl has sent.
			n := r.counts(t, imported, "/registry/pods/before")
			there, before := n[0], n[1]
			t.Logf("%d keys of the source are here, and %d from before; shimctl said\n%s", there, before, said)
			if there+before*manyObjects != manyObjects {
				t.Error("the data is neither the previous state nor the source")
			}
		})
	}
	r.importAll(t, source)

	// This cluster's own endpoint is an etcd, behind a connection that breaks.
	through := cutProxy(t, strings.TrimPrefix(r.ClientURL(cluster.A), "http://"), manyObjects*1024/2)
	ctx, cancel := context.WithTimeout(t.Context(), importEndsWithin)
	defer cancel()
	began := time.Now()
	out, err := r.shimctl(ctx, "import", "--incomplete", "--replace", "--yes", "http://"+through).CombinedOutput()
	t.Logf("the loss of the source was reported after %s\n%s", time.Since(began), out)
	if err == nil || !strings.Contains(string(out), "nothing has changed") {
		t.Errorf("an import whose source disappeared: %v\n%s", err, out)
	}
	if n := r.count(t, imported); n != manyObjects {
		t.Errorf("%d keys are left", n)
	}
	r.clear(t)
}

// importAll imports, and returns how long it took to write everything after the source was read.
func (r *rig) importAll(t *testing.T, source string) time.Duration {
	t.Helper()
	said, took := r.disturbedImport(t, source, 0, func(*exec.Cmd) error { return nil })
	if !strings.Contains(said, "Compared: all 20000 keys match") {
		t.Fatal(said)
	}
	return took
}

// restartPrimary kills the primary, and starts it again, as systemd does.
func (r *rig) restartPrimary(*exec.Cmd) error {
	ctx, cancel := context.WithTimeout(context.Background(), failoverWithin)
	defer cancel()
	node, err := r.WaitPrimary(ctx)
	if err == nil {
		err = r.KillGroup(node)
	}
	if err == nil {
		err = r.Start(ctx, node)
	}
	return err
}

func killProcess(cmd *exec.Cmd) error { return cmd.Process.Kill() }

func (r *rig) shimctl(ctx context.Context, args ...string) *exec.Cmd {
	sockets := []string{"--socket", r.SocketPath(cluster.A), "--socket", r.SocketPath(cluster.B)}
	return exec.CommandContext(ctx, shared.binaries.Shimctl, append(sockets, args...)...)
}

// disturbedImport imports, and calls strike a given time after the source has been read. It returns
// what shimctl printed, and how long it took from then until everything was written.
func (r *rig) disturbedImport(t *testing.T, source string, after time.Duration, strike func(*exec.Cmd) error) (
	output string, took time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), importEndsWithin)
	defer cancel()
	cmd := r.shimctl(ctx, "import", "--incomplete", "--replace", "--yes", source)
	reader, write := io.Pipe()
	cmd.Stdout, cmd.Stderr = write, write
	must(t, cmd.Start())
	ended := make(chan struct{})
	go func() {
		_ = cmd.Wait() // it may have been killed
		write.Close()
		close(ended)
	}()
	var said strings.Builder
	var read, written time.Time
	lines := bufio.NewScanner(reader)
	for lines.Scan() {
		said.WriteString(lines.Text() + "\n")
		if read.IsZero() && strings.Contains(lines.Text(), "ALL KEYS of cluster") {
			read = time.Now()
			time.Sleep(after)
			must(t, strike(cmd))
		}
		if strings.HasPrefix(lines.Text(), "Imported ") {
			written = time.Now()
		}
	}
	<-ended
	if read.IsZero() || ctx.Err() != nil {
		t.Fatalf("shimctl exited at the wrong time: %v\n%s", ctx.Err(), said.String())
	}
	return said.String(), written.Sub(read)
}

// clear deletes what this test has written.
func (r *rig) clear(t *testing.T) {
	t.Helper()
	for _, prefix := range []string{imported, "/registry/pods/before"} {
		r.eventually(t, "delete "+prefix, func(ctx context.Context) error {
			_, err := r.clients[cluster.A].Delete(ctx, prefix, clientv3.WithPrefix())
			return err
		})
	}
}

func (r *rig) count(t *testing.T, prefix string) int64 {
	t.Helper()
	return r.counts(t, prefix)[0]
}

// counts returns how many keys have each prefix, all at the same revision.
func (r *rig) counts(t *testing.T, prefixes ...string) (n []int64) {
	t.Helper()
	var gets []clientv3.Op
	for _, prefix := range prefixes {
		gets = append(gets, clientv3.OpGet(prefix, clientv3.WithPrefix(), clientv3.WithCountOnly()))
	}
	r.eventually(t, "count "+strings.Join(prefixes, ", "), func(ctx context.Context) error {
		resp, err := r.clients[cluster.B].Txn(ctx).Then(gets...).Commit()
		if err != nil {
			return err
		}
		for _, answer := range resp.Responses {
			n = append(n, answer.GetResponseRange().Count)
		}
		return nil
	})
	return n
}

// cutProxy forwards connections to an address until it has returned the given number of bytes. Then
// it closes them, and refuses new ones.
func cutProxy(t *testing.T, to string, most int64) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { l.Close() })
	var brought atomic.Int64
	serve := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		defer server.Close()
		go func() { _, _ = io.Copy(server, client) }() // until either side is closed
		for {
			n, err := io.CopyN(client, server, 4096)
			if err != nil {
				return
			}
			if brought.Add(n) > most {
				l.Close()
				return
			}
		}
	}
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go serve(client)
		}
	}()
	return l.Addr().String()
}
