package restartcmd

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/proto"
	"kineshim/restarts"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
)

// newServer returns a server whose systemctl prints the variable UNIT.
func newServer(t *testing.T, keys *clitest.FakeDatastore) *server {
	a := command.NewApp(nil, io.Discard, io.Discard)
	a.Timeout = checkTimeout
	a.Sockets = []string{clitest.Serve(t, &clitest.FakeNode{OnStatus: clitest.Always(clitest.Current())}, keys.Register)}
	s, err := open(t.Context(), a)
	must(t, err)
	t.Cleanup(s.close)

	s.root = t.TempDir()
	must(t, os.WriteFile(filepath.Join(s.root, "systemctl"), []byte("#!/bin/sh\nprintf '%s\\n' $UNIT"), 0o700))
	t.Setenv("PATH", s.root)
	t.Setenv("UNIT", "ActiveState=active Job=")
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestServer_RequireQuiet(t *testing.T) {
	var keys clitest.FakeDatastore
	s := newServer(t, &keys)
	expectBusy := func(want string) {
		t.Helper()
		if err := s.RequireQuiet(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}

	move, err := volumes.Host{StateDir: filepath.Join(s.root, volumes.StateDir)}.MarkOperation()
	must(t, err)
	expectBusy("moving or restoring")
	must(t, move.Close())

	k3stest.WriteFiles(t, s.root, map[string]string{packageLocks[0]: "\n"})
	dpkg, err := os.OpenFile(filepath.Join(s.root, packageLocks[0]), os.O_RDWR, 0)
	must(t, err)
	must(t, unix.FcntlFlock(dpkg.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	expectBusy("installing packages")
	must(t, dpkg.Close())

	must(t, s.RequireQuiet(t.Context()))

	const journal = `{"pv": {"spec": {"claimRef": {"uid": "uid"}}}, "target": {"server": "other"}, "began": %q}`
	keys.Set(volumes.JournalPrefix+"uid", fmt.Sprintf(journal, time.Now().Format(time.RFC3339)))
	expectBusy("other is moving or restoring")
	keys.Set(volumes.JournalPrefix+"uid", fmt.Sprintf(journal, time.Now().Add(-time.Hour).Format(time.RFC3339)))
	must(t, s.RequireQuiet(t.Context()))

	t.Setenv("UNIT", "ActiveState=active Job=17")
	expectBusy("about to start or stop")
	t.Setenv("UNIT", "ActiveState=activating")
	expectBusy("activating")
	s.status.Busy = "upgrading to PostgreSQL 17"
	expectBusy("upgrading")
}

func TestServer_NoRebootWithASwitchAndUnknownPods(t *testing.T) {
	s := newServer(t, new(clitest.FakeDatastore))
	k3stest.WriteFiles(t, s.root, map[string]string{restarts.AllowRebootFile: "\n"})
	if why := s.whyNoReboot(t.Context()); why != "" {
		t.Errorf("without a power switch: %s", why)
	}

	s.status.Applications = &proto.ApplicationList{PowerSwitches: []string{s.status.GetNode()}}
	if why := s.whyNoReboot(t.Context()); !strings.Contains(why, "unknown which pods") {
		t.Errorf("with a power switch, but no Kubernetes: %q", why)
	}
}

func TestServer_NoRebootIfTheFileSaysNo(t *testing.T) {
	s := newServer(t, new(clitest.FakeDatastore))
	for content, allowed := range map[string]bool{
		"": true, "yes\n": true, "# no passphrase: no\n": true, "no passphrase is needed\n": true,
		"no\n": false, "\ufeffFalse\r\n": false, "\xff\xfe0\x00": false, "# why\nallow=\"off\" # for now\n": false,
	} {
		k3stest.WriteFiles(t, s.root, map[string]string{restarts.AllowRebootFile: content})
		if why := s.whyNoReboot(t.Context()); (why == "") != allowed {
			t.Errorf("with %q, whyNoReboot() = %q; want allowed: %t", content, why, allowed)
		}
	}
}
