package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/testkit/livedir"
	"kineshim/testkit/testenv"
)

// waitArmed waits until a failover would succeed.
func (r *rig) waitArmed(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	must(t, r.WaitArmed(ctx))
}

// raftDir is where the node keeps its Raft log.
func (r *rig) raftDir(t *testing.T, node string) string {
	t.Helper()
	dir, err := r.RaftDir(node)
	must(t, err)
	return dir
}

func (r *rig) replace(t *testing.T, node string, alive bool) {
	t.Helper()
	var err error
	r.eventually(t, "replace "+node, func(ctx context.Context) error {
		var primary string
		if primary = r.Primary(ctx); primary == "" {
			return errors.New("no primary")
		}
		err = r.Replace(t.Context(), primary, node, alive)
		return err
	})
	r.start(t, node)
}

// replaceWithToken runs a shimctl command on a node, joins the member with the token that it prints,
// and restarts that member.
func (r *rig) replaceWithToken(t *testing.T, via, node string, args ...string) (output string) {
	t.Helper()
	var token string
	r.eventually(t, "replace "+node, func(context.Context) error {
		out, err := exec.CommandContext(t.Context(), shared.binaries.Shimctl,
			append([]string{"--socket", r.SocketPath(via)}, args...)...).CombinedOutput()
		if token = regexp.MustCompile(`kj1\.\S+`).FindString(string(out)); token == "" {
			return fmt.Errorf("no token (%v): %s", err, out)
		}
		return nil
	})
	for _, want := range []string{"joined cluster", "already"} {
		ctx, cancel := context.WithTimeout(t.Context(), armWithin)
		out, err := r.JoinWithToken(ctx, node, token)
		if cancel(); err != nil || !strings.Contains(out, want) {
			t.Fatalf("want %q from join: %v\n%s", want, err, out)
		}
		output += out
	}
	must(t, r.KillNode(node))
	r.start(t, node)
	return output
}

// Lab rows 38 and 40: the witness comes back without its log, under its old identity.
// It doesn't vote, and the others continue. Once re-enrolled, it is a member again.
func TestWitness_WipedIsReplaced(t *testing.T) {
	scenario(t, func(t *testing.T, r *rig, l *load) {
		p := r.primary(t)
		must(t, r.KillNode(cluster.Witness))
		must(t, cluster.Wipe(r.raftDir(t, cluster.Witness)))
		r.start(t, cluster.Witness)
		r.reports(t, p, cluster.HealthSays(cluster.Witness, "shimctl witness replace"))
		control, err := r.Control(p)
		must(t, err)
		if resp, err := control.Replace(t.Context(), &proto.ReplaceRequest{Node: p, Check: true}); err != nil ||
			resp.Done || !strings.Contains(resp.Reason, "is the primary") {
			t.Errorf("replacing the primary was not refused: %v, %v", resp, err)
		}
		if resp, err := control.Replace(t.Context(),
			&proto.ReplaceRequest{Node: cluster.Other(p), Check: true}); err != nil || resp.Done || !resp.Alive {
			t.Errorf("replacing a live standby was not refused: %v, %v", resp, err)
		}
		file := filepath.Join(t.TempDir(), "witness.json")
		r.replaceWithToken(t, cluster.Other(p), cluster.Witness, "witness", "replace", "--out", file)
		r.waitArmed(t)
		if err := r.Join(t.Context(), cluster.Witness, file); err == nil || !strings.Contains(err.Error(), "already") {
			t.Errorf("the file is accepted after the token: %v", err)
		}
		if now := r.primary(t); now != p {
			t.Errorf("%s serves, %s was primary", now, p)
		}
	})
}

// Row 39: the standby loses its Raft log, but not its data. Once re-enrolled, it joins with the
// data that it has. Keys that were stolen before no longer work.
func TestDataNode_ReplacedWithoutRaftLogKeepsData(t *testing.T) {
	scenario(t, func(t *testing.T, r *rig, l *load) {
		p := r.primary(t)
		standby := cluster.Other(p)
		inside := newIntruder(t, r).enter(p, standby)
		must(t, inside(t.Context()))
		must(t, r.KillNode(standby))
		must(t, os.RemoveAll(r.raftDir(t, standby)))
		r.start(t, standby)
		r.reports(t, standby, cluster.Failing(healthcode.MemberExcluded, standby))
		r.reports(t, standby, cluster.HealthSays(standby, "shimctl node replace "+standby))
		r.waitMode(t, p, "solo", failoverWithin)
		seen := r.logSize(t, standby)
		must(t, inside(t.Context()))
		r.replaceWithToken(t, standby, standby, "node", "replace", standby)
		r.eventually(t, "the old keys are rejected", func(ctx context.Context) error {
			if inside(ctx) == nil {
				return errors.New("the old keys still work")
			}
			return nil
		})
		r.waitArmed(t)
		if log := r.logSince(t, standby, seen); strings.Contains(log, `"action":"clone"`) {
			t.Error("the node's existing data was not used")
		}
	})
}

func (r *rig) logSize(t *testing.T, node string) int64 {
	t.Helper()
	st, err := os.Stat(r.LogPath(node))
	must(t, err)
	return st.Size()
}

func (r *rig) logSince(t *testing.T, node string, offset int64) string {
	t.Helper()
	b, err := os.ReadFile(r.LogPath(node))
	must(t, err)
	return string(b[offset:])
}

// A copy of the witness's directory runs on another port. It is refused, and the witness isn't.
// Then the witness itself is restored from that copy, which has forgotten what was agreed since,
// and is refused too (lab row 41).
func TestCopiedWitness_IsRefused(t *testing.T) {
	scenario(t, func(t *testing.T, r *rig, l *load) {
		p := r.primary(t)
		copied := filepath.Join(t.TempDir(), "copy")
		must(t, livedir.Archive(copied, r.DataDir(cluster.Witness)))
		log := r.startCopy(t, copied)
		r.eventually(t, "the copy is refused", func(context.Context) error {
			if b, err := os.ReadFile(log); err != nil || !strings.Contains(string(b), `"breach":"duplicated"`) {
				return fmt.Errorf("%w; its log: %s", errors.Join(err, errors.New("not yet")), b)
			}
			return nil
		})
		r.reports(t, p, cluster.HealthSays(cluster.Witness, "ok"))
		must(t, livedir.Archive(copied, r.DataDir(cluster.Witness)))

		r.setPaused(t, p, true) // something that all three agree on
		r.setPaused(t, p, false)
		time.Sleep(2 * time.Second) // until the others have recorded the witness's progress
		must(t, r.KillNode(cluster.Witness))
		must(t, livedir.Archive(r.DataDir(cluster.Witness), copied))
		r.start(t, cluster.Witness)
		r.reports(t, p, cluster.HealthSays(cluster.Witness, "was restored"))
		l.waitWrite(t, p, failoverWithin)
		r.replace(t, cluster.Witness, false)
		r.waitArmed(t)
	})
}

// startCopy runs a witness with the directory on another port until the test ends, and returns the
// path of its log.
func (r *rig) startCopy(t *testing.T, dir string) string {
	t.Helper()
	address := testenv.Address(t)
	config, out := filepath.Join(t.TempDir(), "copy.yaml"), filepath.Join(t.TempDir(), "copy.log")
	must(t, os.WriteFile(config, fmt.Appendf(nil, "node: %s\ndata_dir: %s\nlisten: %s\nlog: {format: json}\n",
		cluster.Witness, dir, address), 0o644))
	log, err := os.Create(out)
	must(t, err)
	cmd := exec.Command(shared.binaries.Raftwitness, "--config", config)
	cmd.Stdout, cmd.Stderr = log, log
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		log.Close()
	})
	return out
}
