package transfercmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/kineshim/snapshot/transfer"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

var shimctl = ShimctlWith(NewSnapshot, NewImport, NewExport)

func TestSave_WritesReceivedSnapshot(t *testing.T) {
	whole := SnapshotOf(t, 20, true)
	socket := ServeSaver(t, &Saver{Parts: [][]byte{whole[:1000], nil, whole[1000:]}})
	path := filepath.Join(t.TempDir(), "today.snap")
	r := shimctl.Invoke(t, []string{socket}, "", "snapshot", "save", path)
	r.Expect(t, exitcode.OK, "Saved to "+path+" in ", "20 keys and 1 leases at revision 1234, 9.5 MiB")
	if r.Stderr != "" {
		t.Errorf("stderr: %q", r.Stderr)
	}
	got, err := os.ReadFile(path)
	if err != nil || !bytes.Equal(got, whole) {
		t.Errorf("%d bytes of %d, %v", len(got), len(whole), err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v", info.Mode(), err)
	}
	if _, err := os.Stat(path + ".part"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("left behind: %v", err)
	}
}

// Renaming would replace a special file such as /dev/stdout for every user of the machine.
func TestSave_ReplacesOnlyRegularFiles(t *testing.T) {
	link := filepath.Join(t.TempDir(), "stdout")
	if err := os.Symlink("/dev/null", link); err != nil {
		t.Fatal(err)
	}
	shimctl.Invoke(t, []string{DeadSocket(t)}, "", "snapshot", "save", link).Expect(t, exitcode.Usage,
		"stderr: is not a regular file")
	if to, err := os.Readlink(link); err != nil || to != "/dev/null" {
		t.Errorf("%q, %v", to, err)
	}
}

func TestSave_FailureKeepsExistingFile(t *testing.T) {
	whole := SnapshotOf(t, 3, false)
	damaged := bytes.Clone(whole)
	damaged[200] ^= 1
	for name, c := range map[string]struct {
		saver *Saver
		says  string
	}{
		"cut short": {&Saver{Parts: [][]byte{whole[:300]}}, "truncated"},
		"broken off": {&Saver{Parts: [][]byte{whole[:300]},
			Err: status.Error(codes.Unavailable, "the primary has changed")}, "the primary has changed; see shimctl status"},
		"damaged":               {&Saver{Parts: [][]byte{damaged}}, "damaged"},
		"no snapshots":          {&Saver{Err: status.Error(codes.Unimplemented, "not supported")}, "pg_dump"},
		"etcd's own":            {&Saver{Parts: [][]byte{[]byte(strings.Repeat("x", 544))}}, "not a kineshim snapshot"},
		"datastore unavailable": {&Saver{Err: status.Error(codes.Unavailable, "etcdserver: no leader")}, "no leader"},
	} {
		t.Run(name, func(t *testing.T) {
			path := SnapshotFile(t, []byte("yesterday's"))
			shimctl.Invoke(t, []string{ServeSaver(t, c.saver)}, "", "snapshot", "save", path).Expect(t, exitcode.Failed,
				"stderr: nothing was saved: ", "stderr: "+c.says)
			if got, _ := os.ReadFile(path); string(got) != "yesterday's" {
				t.Errorf("the file holds %q", got)
			}
			if _, err := os.Stat(path + ".part"); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("left behind: %v", err)
			}
		})
	}
}

// If two saves target one file, the second must not truncate what the first is about to rename.
func TestSave_RefusesConcurrentSave(t *testing.T) {
	path := filepath.Join(t.TempDir(), "all.snap")
	err := transfer.WriteWhole(t.Context(), path, func(first *os.File) error {
		_, err := first.WriteString("verified")

		refusal := transfer.WriteWhole(t.Context(), path, func(*os.File) error { return nil })
		if refusal == nil || !strings.Contains(refusal.Error(), "another snapshot save") {
			t.Errorf("the second save: %v; want a refusal", refusal)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	err = transfer.WriteWhole(t.Context(), path, func(*os.File) error {
		if b, err := os.ReadFile(path); string(b) != "verified" || err != nil {
			t.Errorf("during the next save, the file has %q, %v; want the first one's content", b, err)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// A snapshot is saved as root, perhaps into a directory that another user can write to.
func TestSave_DoesNotFollowPlantedSymlink(t *testing.T) {
	whole := SnapshotOf(t, 2, true)
	socket := ServeSaver(t, &Saver{Parts: [][]byte{whole}})
	dir, precious := t.TempDir(), filepath.Join(t.TempDir(), "precious")
	if err := os.WriteFile(precious, []byte("precious"), 0o644); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "today.snap")
	for _, link := range []string{path, path + ".part"} {
		if err := os.Symlink(precious, link); err != nil {
			t.Fatal(err)
		}
	}
	if os.Geteuid() == 0 {
		if err := os.Chown(dir, 1, 1); err != nil {
			t.Fatal(err)
		}
	}
	shimctl.Invoke(t, []string{socket}, "", "snapshot", "save", path).Expect(t, exitcode.OK, "Saved to "+path)
	if b, err := os.ReadFile(precious); string(b) != "precious" || err != nil {
		t.Errorf("what the link named is now %.20q, %v", b, err)
	}
	if fi, err := os.Lstat(path); err != nil || !fi.Mode().IsRegular() || fi.Size() != int64(len(whole)) {
		t.Errorf("saved: %v, %v", fi, err)
	}
}

func TestSave_RequiresSnapshotSupport(t *testing.T) {
	s := Serve(t, &FakeNode{OnStatus: Always(Paired())})
	shimctl.Invoke(t, []string{s}, "", "snapshot", "save", filepath.Join(t.TempDir(), "x")).Expect(t,
		exitcode.Failed, "stderr: install the same version on all nodes")
}

func TestSave_ShowsProgressOnTerminal(t *testing.T) {
	whole := SnapshotOf(t, 20, true)
	socket := ServeSaver(t, &Saver{Parts: [][]byte{whole[:len(whole)/2], whole[len(whole)/2:]}})
	term := OpenTerminal(t)
	var out bytes.Buffer
	code := shimctl.Run(t.Context(),
		WithSockets([]string{socket}, []string{"snapshot", "save", filepath.Join(t.TempDir(), "x")}),
		strings.NewReader(""), &out, term.TTY)
	if code != exitcode.OK {
		t.Fatalf("exit code %d: %s", code, term.Shown())
	}
	testenv.Until(t, "progress", func() bool { return strings.Contains(term.Shown(), "saving: 4.8 MiB, ") })
}

func TestSnapshotStatus_NeedsNoNode(t *testing.T) {
	path := SnapshotFile(t, SnapshotOf(t, 3, false))
	none := []string{DeadSocket(t)}
	r := shimctl.Invoke(t, none, "", "snapshot", "status", path)
	r.Expect(t, exitcode.OK, path+" is valid.", "cluster   c-7f3a", "revision  1234", "keys      3",
		"leases    1", "1 min 30 s ago", "kineshim v0.1")
	r = shimctl.Invoke(t, none, "", "snapshot", "status", path, "-o", "json")
	r.Expect(t, exitcode.OK)
	var got map[string]any
	if err := json.Unmarshal([]byte(r.Stdout), &got); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"file", "sizeBytes", "clusterId", "software", "taken", "revision",
		"compacted", "keys", "leases"} {
		if _, ok := got[key]; !ok {
			t.Errorf("no field %q in %v", key, got)
		}
	}
	if got["revision"] != 1234.0 || got["compacted"] != 1000.0 {
		t.Errorf("%v", got)
	}
}

func TestSnapshotStatus_InvalidFiles(t *testing.T) {
	whole := SnapshotOf(t, 3, false)
	for says, content := range map[string][]byte{"truncated": whole[:500:500],
		"damaged": append(bytes.Clone(whole), 'x'), "not a kineshim or etcd snapshot": []byte(strings.Repeat("no", 100))} {
		shimctl.Invoke(t, nil, "", "snapshot", "status", SnapshotFile(t, content)).Expect(t, exitcode.Failed, "stderr: "+says)
	}
	shimctl.Invoke(t, nil, "", "snapshot", "status", "/nowhere/x.snap").Expect(t, exitcode.Failed, "stderr: no such file")
}

// restoreControl is a node that accepts restores.
type restoreControl struct {
	*FakeNode
	// answer is the result; after is how many bytes are read before it is returned, or -1 for all.
	answer func() (*proto.RestoreResponse, error)
	after  int

	mu    sync.Mutex // guards the fields below
	first *proto.RestoreRequest
	data  []byte
}

func (c *restoreControl) Restore(s proto.Control_RestoreServer) error {
	for first := true; c.after < 0 || len(c.data) < c.after; first = false {
		m, err := s.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		c.mu.Lock()
		if first {
			c.first = m
		} else if m.Replace || m.Operator != "" {
			c.data = append(c.data, "said again"...)
		}
		c.data = append(c.data, m.Data...)
		c.mu.Unlock()
	}
	r, err := c.answer()
	if err != nil {
		return err
	}
	return s.SendAndClose(r)
}

// got returns the data received; nil if there was no request.
func (c *restoreControl) got() (*proto.RestoreRequest, []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.first, c.data
}

func restored() (*proto.RestoreResponse, error) {
	return &proto.RestoreResponse{Keys: 20, Revision: 1_001_234, TookMs: 2500}, nil
}

func failing(code codes.Code, why string) func() (*proto.RestoreResponse, error) {
	return func() (*proto.RestoreResponse, error) { return nil, status.Error(code, why) }
}

// serveRestore starts a primary that accepts restores, and returns its socket.
func serveRestore(t *testing.T, c *restoreControl, also ...func(*grpc.Server)) string {
	t.Helper()
	if c.FakeNode == nil {
		c.FakeNode = &FakeNode{OnStatus: Always(Paired())}
	}
	path := filepath.Join(SocketDir(t), "control.sock")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	proto.RegisterControlServer(s, c)
	for _, register := range also {
		register(s)
	}
	done := make(chan struct{})
	go func() { defer close(done); _ = s.Serve(l) }()
	t.Cleanup(func() { s.Stop(); <-done })
	return path
}

// A named pipe planted by another user must not block root.
func TestSnapshot_RejectsSpecialFiles(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "today.snap")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"status", "restore"} {
		shimctl.Invoke(t, nil, "", "snapshot", command, pipe).Expect(t, exitcode.Failed,
			"stderr: today.snap: it is not a regular file")
	}
}

func TestRestore_SendsFileAndReportsResult(t *testing.T) {
	whole := SnapshotOf(t, 20, true)
	c := &restoreControl{answer: restored, after: -1}
	r := shimctl.Invoke(t, []string{serveRestore(t, c)}, "", "snapshot", "restore", SnapshotFile(t, whole))
	r.Expect(t, exitcode.OK, "20 keys and 1 leases at revision 1234", "from this cluster",
		"Restored: 20 keys, revision 1001234, took 2.5 s.")
	first, data := c.got()
	if !bytes.Equal(data, whole) || first.Replace || first.KeepRevision || !strings.Contains(first.Operator, "@") {
		t.Errorf("%d bytes of %d, %+v", len(data), len(whole), first.Operator)
	}
}

func TestRestore_ReplaceRequiresConfirmation(t *testing.T) {
	path := SnapshotFile(t, SnapshotOf(t, 1, false))
	for name, c := range map[string]struct {
		stdin string
		args  []string
		code  int
		done  bool
	}{
		"typed":     {"replace all keys\n", nil, exitcode.OK, true},
		"not typed": {"yes\n", nil, exitcode.Failed, false},
		"nobody":    {"", nil, exitcode.Failed, false},
		"--yes":     {"", []string{"--yes"}, exitcode.OK, true},
	} {
		t.Run(name, func(t *testing.T) {
			node := &restoreControl{answer: restored, after: -1}
			r := shimctl.Invoke(t, []string{serveRestore(t, node)}, c.stdin,
				append([]string{"snapshot", "restore", path, "--replace"}, c.args...)...)
			r.Expect(t, c.code, "ALL KEYS of cluster c-7f3a will be deleted")
			first, _ := node.got()
			if (first != nil) != c.done || c.done && !first.Replace {
				t.Errorf("asked for %+v", first)
			}
		})
	}
	shimctl.Invoke(t, nil, "", "snapshot", "restore", path, "--yes").Expect(t, exitcode.Usage, "stderr: --replace")
}

func TestRestore_PassesKeepRevision(t *testing.T) {
	c := &restoreControl{answer: restored, after: -1}
	shimctl.Invoke(t, []string{serveRestore(t, c)}, "", "snapshot", "restore", SnapshotFile(t, SnapshotOf(t, 1, false)),
		"--keep-revision").Expect(t, exitcode.OK)
	if first, _ := c.got(); !first.GetKeepRevision() {
		t.Error("not passed on")
	}
}

func TestRestore_DoesNotSendInvalidFile(t *testing.T) {
	c := &restoreControl{answer: restored, after: -1}
	whole := SnapshotOf(t, 3, false)
	shimctl.Invoke(t, []string{serveRestore(t, c)}, "", "snapshot", "restore",
		SnapshotFile(t, whole[:len(whole)-10])).Expect(t,
		exitcode.Failed, "stderr: truncated", "stderr: nothing has changed")
	if first, _ := c.got(); first != nil {
		t.Error("sent")
	}
}

func TestRestore_RequiresPrimary(t *testing.T) {
	standby := &restoreControl{answer: restored, after: -1,
		FakeNode: &FakeNode{OnStatus: Always(Variant(Paired, func(st *proto.StatusResponse) { st.Node = "b" }))}}
	primary := &restoreControl{answer: restored, after: -1}
	path := SnapshotFile(t, SnapshotOf(t, 1, false))
	s := serveRestore(t, standby)
	shimctl.Invoke(t, []string{s}, "", "snapshot", "restore", path).Expect(t, exitcode.Failed,
		"stderr: this is b: a snapshot is restored on the primary, a")
	shimctl.Invoke(t, []string{s, serveRestore(t, primary)}, "", "snapshot", "restore", path).Expect(t, exitcode.OK)
	if first, _ := standby.got(); first != nil {
		t.Error("sent to the standby")
	}
	if first, _ := primary.got(); first == nil {
		t.Error("not sent to the primary")
	}
}

func TestRestore_Failures(t *testing.T) {
	path := SnapshotFile(t, SnapshotOf(t, 40, true)) // more than what gRPC buffers
	for name, c := range map[string]struct {
		answer func() (*proto.RestoreResponse, error)
		after  int
		code   int
		says   string
	}{
		"there are keys": {failing(codes.FailedPrecondition, "there are 7 keys here already, which would be lost"), 1,
			exitcode.Unsafe, "not restored: there are 7 keys here already, which would be lost. To replace the existing keys, " +
				"add --replace"},
		"damaged on arrival": {failing(codes.InvalidArgument, "the snapshot is damaged"), -1, exitcode.Failed,
			"not restored: the snapshot is damaged"},
		"lost on the way": {failing(codes.Unavailable, "stopping"), 1, exitcode.Failed,
			"nothing has changed, because the snapshot was not sent completely"},
		"lost at the end": {failing(codes.Unavailable, "this node stopped being the primary"), -1,
			exitcode.Failed, "the snapshot may have been restored"},
		"an older node": {failing(codes.Unimplemented, "unknown method"), -1, exitcode.Failed,
			"install the same version on all nodes"},
	} {
		t.Run(name, func(t *testing.T) {
			s := serveRestore(t, &restoreControl{answer: c.answer, after: c.after})
			r := shimctl.Invoke(t, []string{s}, "", "snapshot", "restore", path)
			r.Expect(t, c.code, "stderr: "+c.says)
			if strings.Contains(r.Stdout, "Restored") {
				t.Errorf("stdout: %s", r.Stdout)
			}
		})
	}
}

func TestRestore_InterruptReportsOutcome(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	over := make(chan struct{})
	c := &restoreControl{after: -1, answer: func() (*proto.RestoreResponse, error) {
		cancel()
		<-over
		return restored()
	}}
	var out, errs SyncBuffer
	code := shimctl.Run(ctx, WithSockets([]string{serveRestore(t, c)},
		[]string{"snapshot", "restore", SnapshotFile(t, SnapshotOf(t, 1, false))}), strings.NewReader(""), &out, &errs)
	close(over)
	if code != exitcode.Failed || !strings.Contains(errs.String(), "may have been restored") {
		t.Errorf("exit code %d, %s", code, errs.String())
	}
}

func TestSnapshot_UsageErrorsSendNoRequest(t *testing.T) {
	s := Serve(t, &FakeNode{OnStatus: func(context.Context) (*proto.StatusResponse, error) {
		return nil,
			errors.New("asked")
	}})
	for _, args := range [][]string{{"snapshot", "frobnicate"}, {"snapshot", "save"},
		{"snapshot", "save", "a", "b"}, {"snapshot", "restore"}, {"snapshot", "status"},
		{"snapshot", "status", "a", "-o", "xml"}} {
		r := shimctl.Invoke(t, []string{s}, "", args...)
		r.Expect(t, exitcode.Usage)
		if strings.Contains(r.Stderr, "asked") {
			t.Errorf("%v asked the node", args)
		}
	}
	for _, args := range [][]string{{"snapshot"}, {"snapshot", "save", "--help"},
		{"snapshot", "restore", "--help"}, {"snapshot", "status", "--help"}} {
		shimctl.Invoke(t, nil, "", args...).Expect(t, exitcode.OK, "Examples:\n  ")
	}
}
