package main

import (
	"context"
	"path/filepath"
	"testing"

	"kineshim/cmd/shimctl/internal/client"
	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
)

func TestConnect_MissingSocket(t *testing.T) {
	path := filepath.Join(SocketDir(t), "none.sock")
	shimctl.Invoke(t, []string{path}, "", "status").Expect(t, exitcode.Failed,
		"stderr: shimctl: no node is reachable\n  "+path+": no such socket: is kineshim running on this machine",
		"stderr: --socket PATH or KINESHIM_SOCKET")
}

func TestConnect_StoppedNode(t *testing.T) {
	path := DeadSocket(t)
	shimctl.Invoke(t, []string{path}, "", "status").Expect(t, exitcode.Failed,
		"stderr: "+path+": connection refused: kineshim has stopped or crashed")
}

func TestConnect_SkipsHungNode(t *testing.T) {
	frozen := Serve(t, &FakeNode{OnStatus: func(ctx context.Context) (*proto.StatusResponse, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}})
	well := Serve(t, &FakeNode{OnStatus: Always(Paired())})
	shimctl.Invoke(t, []string{frozen, well}, "", "status", "--timeout=1s").Expect(t, exitcode.OK, "a is the primary.",
		"stderr: "+frozen+": timeout after 1s: kineshim is hung or overloaded", "stderr: using a through "+well+" instead")
}

func TestConnect_TriesSocketsInOrder(t *testing.T) {
	first := Serve(t, &FakeNode{OnStatus: Always(Paired())})
	second := Serve(t, &FakeNode{OnStatus: Always(Orphaned())})
	r := shimctl.Invoke(t, []string{DeadSocket(t), first, second}, "", "status")
	r.Expect(t, exitcode.OK, "seen by a")
}

func TestConnect_FlagOverridesEnvironment(t *testing.T) {
	env := Serve(t, &FakeNode{OnStatus: Always(Orphaned())})
	given := Serve(t, &FakeNode{OnStatus: Always(Paired())})
	t.Setenv(client.SocketEnv, filepath.Join(SocketDir(t), "none.sock")+":"+env)
	shimctl.Invoke(t, nil, "", "status").Expect(t, exitcode.NotServing, "seen by b")
	shimctl.Invoke(t, []string{given}, "", "status").Expect(t, exitcode.OK, "seen by a")
}

func TestConnect_ReportsOlderVersion(t *testing.T) {
	s := Serve(t, &FakeNode{OnStatus: Always(Paired())})
	shimctl.Invoke(t, []string{s}, "", "pause").Expect(t, exitcode.Failed,
		"stderr: doesn't support the command: install the same version on all nodes")
}

func TestDamageCommands_OlderDaemon(t *testing.T) {
	s := []string{Serve(t, &FakeNode{OnStatus: Always(Paired())})}
	shimctl.Invoke(t, s, "", "verify").Expect(t, exitcode.Failed, "stderr: doesn't support the command")
	shimctl.Invoke(t, s, "", "serve", "--accept-loss").Expect(t, exitcode.Failed, "stderr: doesn't support the command")
}
