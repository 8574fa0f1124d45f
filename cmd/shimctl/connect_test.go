package main

import (
	"context"
	"path/filepath"
	"testing"

	"kineshim/proto"
)

func TestConnect_MissingSocket(t *testing.T) {
	path := filepath.Join(socketDir(t), "none.sock")
	invoke(t, []string{path}, "", "status").expect(t, exitFailed,
		"stderr: shimctl: no node is reachable\n  "+path+": no such socket: is kineshim running on this machine",
		"stderr: --socket PATH or KINESHIM_SOCKET")
}

func TestConnect_StoppedNode(t *testing.T) {
	path := deadSocket(t)
	invoke(t, []string{path}, "", "status").expect(t, exitFailed,
		"stderr: "+path+": connection refused: kineshim has stopped or crashed")
}

func TestConnect_SkipsHungNode(t *testing.T) {
	frozen := serve(t, &control{status: func(ctx context.Context) (*proto.StatusResponse, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}})
	well := serve(t, &control{status: always(paired())})
	invoke(t, []string{frozen, well}, "", "status", "--timeout=1s").expect(t, exitFine, "a is the primary.",
		"stderr: "+frozen+": timeout after 1s: kineshim is hung or overloaded", "stderr: using a through "+well+" instead")
}

func TestConnect_TriesSocketsInOrder(t *testing.T) {
	first := serve(t, &control{status: always(paired())})
	second := serve(t, &control{status: always(orphaned())})
	r := invoke(t, []string{deadSocket(t), first, second}, "", "status")
	r.expect(t, exitFine, "seen by a")
}

func TestConnect_FlagOverridesEnvironment(t *testing.T) {
	env := serve(t, &control{status: always(orphaned())})
	given := serve(t, &control{status: always(paired())})
	t.Setenv(socketEnv, filepath.Join(socketDir(t), "none.sock")+":"+env)
	invoke(t, nil, "", "status").expect(t, exitNotServing, "seen by b")
	invoke(t, []string{given}, "", "status").expect(t, exitFine, "seen by a")
}

func TestConnect_ReportsOlderVersion(t *testing.T) {
	s := serve(t, &control{status: always(paired())})
	invoke(t, []string{s}, "", "pause").expect(t, exitFailed,
		"stderr: doesn't support the command: install the same version on all nodes")
}

func TestDamageCommands_OlderDaemon(t *testing.T) {
	s := []string{serve(t, &control{status: always(paired())})}
	invoke(t, s, "", "verify").expect(t, exitFailed, "stderr: doesn't support the command")
	invoke(t, s, "", "serve", "--accept-loss").expect(t, exitFailed, "stderr: doesn't support the command")
}
