package raftwitness

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/transport"
)

// unanswered is an error from before a connection was established: nothing listens at the address,
// or it doesn't respond.
type unanswered struct{ error }

func (e unanswered) Unwrap() error { return e.error }

// marksUnanswered wraps the errors of dial in unanswered.
func marksUnanswered(dial func(string, time.Duration) (net.Conn, error)) func(string, time.Duration) (net.Conn, error) {
	return func(address string, timeout time.Duration) (net.Conn, error) {
		c, err := dial(address, timeout)
		if err != nil {
			return nil, unanswered{err}
		}
		return c, nil
	}
}

// survivorTimeout limits connecting to each member. The check serves an operator's command, which
// waits for 3 seconds. One lost packet costs a second.
const survivorTimeout = 1500 * time.Millisecond

// Survivor checks the other members' addresses for a node that could also serve if this one
// continued alone. server is the other data node, if it answers and isn't void. Otherwise, doubt is
// an error if something answers that may be that node, or may be in a cluster with it.
//
// A member that doesn't trust this node's certificate can't be notified later that it was
// abandoned, so the two would never fence each other. The cluster renews its CA when a data node is
// replaced, so a replaced node is in this situation.
//
// Whatever answers at the other data node's address counts. It may be that node, temporarily hung
// or out of connections. An operator can stop it.
func (n *Node) Survivor() (server string, doubt error) {
	var wg sync.WaitGroup
	var mu sync.Mutex // guards the results
	for _, m := range n.members() {
		if m.Name == n.cfg.Identity.Name {
			continue
		}
		for _, address := range n.addresses(m) {
			wg.Go(func() {
				s, err := n.survivorAt(m, address)
				mu.Lock()
				defer mu.Unlock()
				server, doubt = max(server, s), errors.Join(doubt, err)
			})
		}
	}
	wg.Wait()
	if server != "" {
		return server, nil
	}
	return "", doubt
}

// survivorAt is Survivor for one address.
func (n *Node) survivorAt(m record.Member, address string) (server string, doubt error) {
	a, err := n.askDirectly(survivorTimeout, address, m.ServerID, transport.Ask{})
	if err == nil && a.Server == "" { // it doesn't recognize this node as a member
		err = errors.New(a.Error)
	}
	switch why := n.disowned(m, address, err); {
	case why != nil:
		return "", why
	case m.Role != record.Data:
		return "", nil
	case err == nil && a.Role == pki.Data && !a.Claim.Void:
		return a.Server, nil
	case err == nil || errors.As(err, new(unanswered)):
		return "", nil
	}
	return "", fmt.Errorf("something answers at %s, the address of %s, but its identity can't be verified (%w)",
		address, m.Name, err)
}

// noteDisowned records for the status why a member is unreachable, if disowned can explain it. A
// node that has a leader is in the cluster, regardless of what answers at the address.
func (n *Node) noteDisowned(m record.Member, address string, err error) {
	why := n.disowned(m, address, err)
	if _, leader := n.raft.LeaderWithID(); why == nil || leader != "" {
		return
	}

	refusal := refused{why: why.Error(), at: time.Now()}
	if errors.Is(why, errDisowned) {
		refusal.kind = healthcode.Disowned
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	n.refusals[m.ServerID] = refusal
}

var errDisowned = errors.New("this node has probably been replaced")

// disowned returns why the voter at the member's address is not in this node's cluster, although it
// has the same cluster ID; nil if the error doesn't show that.
func (n *Node) disowned(m record.Member, address string, err error) error {
	if id, ok := transport.OtherAuthority(err); ok && id.Cluster == n.cfg.Identity.ClusterID && !n.replaced(id.Server) {
		return fmt.Errorf("%s answers at %s, as a member of this cluster under a certificate authority that is "+
			"unknown here: %w", id.Server, address, errDisowned)
	}
	if pki.RefusedByPeer(err) {
		return fmt.Errorf("%s answers at %s, and refuses this node's certificate: "+
			"it has expired, or one of the two has been replaced", m.Name, address)
	}
	return nil
}
