package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/pki"
	"kineshim/internal/pki/grpctls"
	"kineshim/proto"
	"kineshim/testkit/wait"
)

// create creates the key through the node, as soon as the node responds.
func (r *rig) create(t *testing.T, node, key string) {
	t.Helper()
	value := rand.Text() // an attempt whose response timed out may have been applied
	r.eventually(t, "create "+key, func(ctx context.Context) error {
		resp, err := r.clients[node].Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).
			Then(clientv3.OpPut(key, value)).Commit()
		if err != nil || resp.Succeeded {
			return err
		}
		now, err := r.clients[node].Get(ctx, key)
		if err == nil && (len(now.Kvs) != 1 || string(now.Kvs[0].Value) != value) {
			err = errors.New("exists")
		}
		return err
	})
}

// has reports whether the node has the key.
func (r *rig) has(t *testing.T, node, key string) (found bool) {
	t.Helper()
	r.eventually(t, "get "+key, func(ctx context.Context) error {
		resp, err := r.clients[node].Get(ctx, key)
		if err == nil {
			found = len(resp.Kvs) == 1
		}
		return err
	})
	return found
}

func (r *rig) eventually(t *testing.T, what string, try func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), failoverWithin)
	defer cancel()
	for {
		once, done := context.WithTimeout(ctx, 2*time.Second)
		err := try(once)
		done()
		if err == nil {
			return
		}
		if !wait.For(ctx, 50*time.Millisecond) {
			t.Fatalf("%s: %v", what, err)
		}
	}
}

// force promotes the node with the operator's confirmation, as soon as that is possible.
func (r *rig) force(t *testing.T, node string) *proto.PreviewForceResponse {
	t.Helper()
	control, err := r.Control(node)
	must(t, err)
	var preview *proto.PreviewForceResponse
	r.eventually(t, "preview", func(ctx context.Context) error {
		if preview, err = control.PreviewForce(ctx, &proto.PreviewForceRequest{Node: node}); err == nil && !preview.Possible {
			err = errors.New(preview.Reason)
		}
		return err
	})
	if wrong, err := control.Promote(t.Context(),
		&proto.PromoteRequest{Node: node, Force: true, Confirm: "something else"}); err != nil || wrong.Done {
		t.Fatalf("promoted without the confirmation: %v, %v", wrong, err)
	}
	done, err := control.Promote(t.Context(),
		&proto.PromoteRequest{Node: node, Force: true, Operator: "test", Confirm: preview.Confirm})
	if err != nil || !done.Done {
		t.Fatalf("promote by force: %v, %v", done, err)
	}
	return preview
}

// discardsLostWrites requires that the node lists lost writes with the text, and discards them.
func (r *rig) discardsLostWrites(t *testing.T, node, text string) {
	t.Helper()
	must(t, prints(r.shimctlCommand(t.Context(), node, "lost-writes", "list"), 0, text))

	discard := r.shimctlCommand(t.Context(), node, "lost-writes", "discard")
	discard.Stdin = strings.NewReader("discard\n")
	must(t, prints(discard, 0, "Discarded."))
}

// The standby lacks a write, and with missTimeline also a whole timeline of the primary; then the
// primary is lost. There is no automatic failover, but an operator may force a promotion. The old
// primary comes back as a standby, without the writes that only it had.
func TestForcedPromotion_LosesOnlyUnreplicatedWrites(t *testing.T) {
	for name, missTimeline := range map[string]bool{"behind": false, "behind by a timeline": true} {
		t.Run(name, func(t *testing.T) {
			r := armed(t)
			p := r.primary(t)
			standby := cluster.Other(p)
			prefix := "/forced/" + strings.ReplaceAll(name, " ", "-") + "/"
			r.create(t, p, prefix+"both")
			must(t, r.KillNode(standby))
			r.waitMode(t, p, "solo", failoverWithin)
			if missTimeline {
				must(t, r.KillNode(p))
				r.start(t, p)
			}
			r.create(t, p, prefix+"lost")
			must(t, r.KillNode(p))
			r.start(t, standby)
			soon, stop := context.WithTimeout(t.Context(), 3*time.Second) // long enough to be elected and promoted
			if _, err := r.clients[standby].Get(soon, prefix+"both"); err == nil {
				t.Error("a node outside the in-sync set answered")
			}
			stop()
			preview := r.force(t, standby)
			t.Logf("preview: %v", preview)
			if !r.has(t, standby, prefix+"both") || r.has(t, standby, prefix+"lost") {
				t.Error("the forced node does not serve exactly what it had")
			}
			r.create(t, standby, prefix+"after")
			r.start(t, p)
			ctx, cancel := context.WithTimeout(t.Context(), armWithin)
			defer cancel()
			must(t, r.WaitArmed(ctx))
			r.discardsLostWrites(t, p, prefix+"lost")
			must(t, r.Switchover(ctx, p)) // what the old primary serves now is the forced node's history
			if !r.has(t, p, prefix+"both") || !r.has(t, p, prefix+"after") || r.has(t, p, prefix+"lost") {
				t.Error("the old primary came back with a different history")
			}
		})
	}
}

// While an operator has paused failover, a lost primary isn't replaced. Afterwards it is.
func TestPause_SuspendsFailover(t *testing.T) {
	r := armed(t)
	p := r.primary(t)
	standby := cluster.Other(p)
	r.setPaused(t, standby, true) // sent to the standby, recorded by the leader
	must(t, r.KillNode(p))
	for end := time.Now().Add(4 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if now := r.Primary(t.Context()); now == standby {
			t.Fatal("the standby took over")
		}
	}
	r.setPaused(t, standby, false)
	r.eventually(t, standby+" takes over", func(ctx context.Context) error {
		if r.Primary(ctx) != standby {
			return errors.New("not yet")
		}
		return nil
	})
	r.start(t, p)
}

func (r *rig) setPaused(t *testing.T, via string, paused bool) {
	t.Helper()
	control, err := r.Control(via)
	must(t, err)
	r.eventually(t, "pause or resume", func(ctx context.Context) error {
		_, err := control.SetPaused(ctx, &proto.SetPausedRequest{Paused: paused, Operator: "test"})
		return err
	})
}

// remoteStatus calls a node's Status from another machine.
func (x *intruder) remoteStatus(node string, pass *pki.Credentials) error {
	conn, err := grpc.NewClient(x.r.remoteAddrs[node],
		grpc.WithTransportCredentials(grpctls.Credentials(pass.Client(func(pki.ID) error { return nil }))))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(x.t.Context(), connectTimeout)
	defer cancel()
	_, err = proto.NewControlClient(conn).Status(ctx, &proto.StatusRequest{})
	return err
}

// Both nodes refuse a revoked operator's credentials, and so does a node that has just started and
// has no majority. Other operators' credentials still work.
func TestRevokedOperator_IsRefused(t *testing.T) {
	r := armed(t)
	x := newIntruder(t, r)
	primary := r.primary(t)
	standby := cluster.Other(primary)
	of := func(name string) *pki.Credentials {
		return x.with(x.authority, pki.ID{Cluster: x.a.ClusterID, Role: pki.Viewer, Server: name}, time.Hour, time.Now())
	}
	alice, bob := of("alice"), of("bob")
	for _, node := range cluster.DataNodes {
		must(t, x.remoteStatus(node, alice))
	}
	control, err := r.Control(standby) // recorded by the leader
	must(t, err)
	for range 2 { // the second call changes nothing
		r.eventually(t, "revoke alice", func(ctx context.Context) error {
			_, err := control.Revoke(ctx, &proto.RevokeRequest{Name: "alice", Operator: "test"})
			return err
		})
	}
	refused := func(node string, pass *pki.Credentials) func(context.Context) error {
		return func(context.Context) error {
			if err := x.remoteStatus(node, pass); status.Code(err) != codes.Unauthenticated ||
				!strings.Contains(err.Error(), "revoked") {
				return fmt.Errorf("%s accepts alice: %w", node, err)
			}
			return nil
		}
	}
	for _, node := range cluster.DataNodes {
		r.eventually(t, node+" refuses alice", refused(node, alice))
		r.eventually(t, node+" refuses alice's later credentials", refused(node, of("alice")))
		must(t, x.remoteStatus(node, bob))
	}
	must(t, r.KillNode(cluster.Witness))
	must(t, r.KillNode(standby))
	must(t, r.KillNode(primary))
	r.start(t, standby) // alone: Raft applies nothing
	r.eventually(t, standby+" answers bob", func(context.Context) error { return x.remoteStatus(standby, bob) })
	must(t, refused(standby, alice)(t.Context()))
	r.start(t, cluster.Witness)
	r.start(t, primary)
	r.eventually(t, "the status names alice", func(ctx context.Context) error {
		s, err := r.Status(ctx, standby)
		if err == nil && len(s.GetRevoked()) != 1 {
			err = fmt.Errorf("revoked: %v", s.GetRevoked())
		}
		return err
	})
}
