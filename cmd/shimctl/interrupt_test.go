package main

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

// asShimctl is the environment variable that makes the test binary run as shimctl.
const asShimctl = "SHIMCTL_TEST_ARGS"

func TestMain(m *testing.M) {
	if args := os.Getenv(asShimctl); args != "" {
		os.Args = append(os.Args[:1], strings.Split(args, "\n")...)
		main()
	}
	os.Exit(m.Run())
}

// A broken ssh connection must not leave a copy of every Secret on the disk.
func TestInterrupt_HangupLeavesNoFile(t *testing.T) {
	sent := make(chan struct{})
	socket := ServeSaver(t, &Saver{Parts: [][]byte{[]byte("secret")}, Sent: sent})
	path := filepath.Join(t.TempDir(), "today.snap")
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), asShimctl+"=--socket\n"+socket+"\nsnapshot\nsave\n"+path)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	closed := make(chan os.Signal, 1)
	signal.Notify(closed, syscall.SIGHUP) // otherwise the child inherits nohup's ignored SIGHUP
	defer signal.Stop(closed)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	<-sent
	if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != exitcode.Failed {
		t.Errorf("%v, %s", err, out.String())
	}
	if left, _ := filepath.Glob(path + "*"); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// The first Ctrl-C asks the command to clean up. It may be reading from a disk that hangs.
func TestInterrupt_SecondSignalExitsImmediately(t *testing.T) {
	path := SnapshotFile(t, EtcdSnapshotOf(t))
	const endless = 1 << 40 // of zeros, in a sparse file
	if err := os.Truncate(path, endless+32); err != nil {
		t.Skipf("needs a file system with sparse files of 1 TiB: %v", err)
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), asShimctl+"=snapshot\nstatus\n"+path)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for i := range 20 {
		select {
		case err := <-ended:
			if i == 0 {
				t.Fatalf("it exited prematurely: %v, %s", err, out.String())
			}
			return
		case <-time.After(200 * time.Millisecond):
			_ = cmd.Process.Signal(syscall.SIGINT)
		}
	}
	_ = cmd.Process.Kill()
	<-ended
	t.Error("still running after 20 interrupts")
}

// slowAuthority is a cluster in which a member is unreachable.
type slowAuthority struct {
	proto.UnimplementedAuthorityControlServer
}

func (slowAuthority) Renew(context.Context, *proto.RenewAuthorityRequest) (*proto.RenewAuthorityResponse, error) {
	return &proto.RenewAuthorityResponse{Waiting: "b is unreachable"}, nil
}

func TestInterrupt_RenewalContinuesInBackground(t *testing.T) {
	socket := Serve(t, &FakeNode{OnStatus: Always(Paired())},
		func(g *grpc.Server) { proto.RegisterAuthorityControlServer(g, slowAuthority{}) })
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out, errs SyncBuffer
	done := make(chan int)
	go func() {
		done <- shimctl.Run(ctx, []string{"--socket", socket, "certificates", "renew"}, nil, &out, &errs)
	}()
	testenv.Until(t, "it waits for b", func() bool { return strings.Contains(out.String(), "b is unreachable") })
	cancel()
	if code := <-done; code != exitcode.Failed || !strings.Contains(errs.String(), "interrupted; the renewal continues") {
		t.Errorf("exit %d, %s", code, errs.String())
	}
}
