package machine

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"kineshim/internal/config"
	"kineshim/internal/rootjob"
	"kineshim/proto"
	"kineshim/restarts"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
)

// journals is a datastore that has at most one journal of a volume's operation.
type journals struct {
	etcdserverpb.UnimplementedKVServer
	value atomic.Value
}

func (j *journals) Range(context.Context, *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	found := new(etcdserverpb.RangeResponse)
	if value, ok := j.value.Load().(string); ok {
		found.Kvs = []*mvccpb.KeyValue{{Value: []byte(value)}}
	}
	return found, nil
}

// newServer returns a server whose systemctl prints the variable UNIT.
func newServer(t *testing.T, keys *journals) *Server {
	listener := bufconn.Listen(1 << 16)
	daemon := grpc.NewServer()
	etcdserverpb.RegisterKVServer(daemon, keys)
	go daemon.Serve(listener)
	t.Cleanup(daemon.Stop)

	conn, err := grpc.NewClient("passthrough:///kineshim", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	must(t, err)
	s := &Server{Daemon: &rootjob.Daemon{Conn: conn, Status: &proto.StatusResponse{Node: "a"}}}
	s.FindRenewals = func(config.Node, string, time.Time, time.Time) (Renewals, error) { return Renewals{}, nil }
	t.Cleanup(s.Close)

	s.Root = t.TempDir()
	must(t, os.WriteFile(filepath.Join(s.Root, "systemctl"), []byte("#!/bin/sh\nprintf '%s\\n' $UNIT"), 0o700))
	t.Setenv("PATH", s.Root)
	t.Setenv("UNIT", "ActiveState=active Job=")
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestServer_DoesNotRestartBesideATooOldMember(t *testing.T) {
	s := newServer(t, new(journals))
	s.Status.Nodes = []*proto.NodeStatus{{Name: "b", Reachable: true, Version: "0.6.0"}}

	err := s.RequireStartable(t.Context(), restarts.Kineshim)
	if err == nil || !strings.Contains(err.Error(), "b runs 0.6.0") {
		t.Errorf("RequireStartable() = %v; want an error that names b and its version", err)
	}
}

func TestServer_RequireQuiet(t *testing.T) {
	var keys journals
	s := newServer(t, &keys)
	expectBusy := func(want string) {
		t.Helper()
		if err := s.RequireQuiet(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}

	move, err := volumes.Host{StateDir: filepath.Join(s.Root, volumes.StateDir)}.MarkOperation()
	must(t, err)
	expectBusy("moving or restoring")
	must(t, move.Close())

	k3stest.WriteFiles(t, s.Root, map[string]string{packageLocks[0]: "\n"})
	dpkg, err := os.OpenFile(filepath.Join(s.Root, packageLocks[0]), os.O_RDWR, 0)
	must(t, err)
	must(t, unix.FcntlFlock(dpkg.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	expectBusy("installing packages")
	must(t, dpkg.Close())

	must(t, s.RequireQuiet(t.Context()))

	const journal = `{"pv": {"spec": {"claimRef": {"uid": "uid"}}}, "target": {"server": "other"}, "began": %q}`
	keys.value.Store(fmt.Sprintf(journal, time.Now().Format(time.RFC3339)))
	expectBusy("other is moving or restoring")
	keys.value.Store(fmt.Sprintf(journal, time.Now().Add(-time.Hour).Format(time.RFC3339)))
	must(t, s.RequireQuiet(t.Context()))

	t.Setenv("UNIT", "ActiveState=active Job=17")
	expectBusy("about to start or stop")
	t.Setenv("UNIT", "ActiveState=activating")
	expectBusy("activating")
	s.Status.Busy = "upgrading to PostgreSQL 17"
	expectBusy("upgrading")
}

func TestServer_NoRebootWithASwitchAndUnknownPods(t *testing.T) {
	s := newServer(t, new(journals))
	k3stest.WriteFiles(t, s.Root, map[string]string{restarts.AllowRebootFile: "\n"})
	if why := s.whyNoReboot(t.Context()); why != "" {
		t.Errorf("without a power switch: %s", why)
	}

	s.Status.Applications = &proto.ApplicationList{PowerSwitches: []string{s.Status.GetNode()}}
	if why := s.whyNoReboot(t.Context()); !strings.Contains(why, "unknown which pods") {
		t.Errorf("with a power switch, but no Kubernetes: %q", why)
	}
}

func TestServer_NoRebootIfTheFileSaysNo(t *testing.T) {
	s := newServer(t, new(journals))
	for content, allowed := range map[string]bool{
		"": true, "yes\n": true, "# no passphrase: no\n": true, "no passphrase is needed\n": true,
		"no\n": false, "\ufeffFalse\r\n": false, "\xff\xfe0\x00": false, "# why\nallow=\"off\" # for now\n": false,
	} {
		k3stest.WriteFiles(t, s.Root, map[string]string{restarts.AllowRebootFile: content})
		if why := s.whyNoReboot(t.Context()); (why == "") != allowed {
			t.Errorf("with %q, whyNoReboot() = %q; want allowed: %t", content, why, allowed)
		}
	}
}
