package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"kineshim/doctor/doctortest"
	"kineshim/doctor/probe"
	raftmember "kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
	"kineshim/testkit/testenv"
)

// only returns the node with just one other member.
func (n *node) only(m member) { n.others = []member{m} }

func TestPorts_RealCluster(t *testing.T) {
	n, ids, a := enrolledNode(t, time.Hour)
	b, w := n.member(t, "b"), n.member(t, "w")
	b.raft, w.raft = voter(t, a, ids["b"], time.Hour), voter(t, a, ids["w"], time.Hour)
	b.peer, b.postgres = listen(t).Addr().String(), listen(t).Addr().String()
	n.others = []member{b, w}
	all := n.reachAll(t.Context(), probe.LocalNetwork{})
	doctortest.Expect(t, n.checkPorts(all),
		"ok b is reachable at "+b.raft+" (Raft), as "+ids["b"].ServerID+" of cluster "+ids["b"].ClusterID,
		"ok b is reachable at "+b.peer+" (peer)", "ok b is reachable at "+b.postgres+" (PostgreSQL)",
		"ok w is reachable at "+w.raft+" (Raft), as "+ids["w"].ServerID)
	doctortest.Expect(t, n.checkTrips(all), "ok b: ", "ok w: ")
	if got := len(all[0].trips); got != connects-1 {
		t.Errorf("%d round trips, want %d", got, connects-1)
	}
	doctortest.Expect(t, n.checkClocks(fakeClock{yes: true}, all), "ok this machine's clock is synchronized",
		"ok the clock of b is ", "ok the clock of w is ")
}

func TestPorts_IdentifiesRaftPeer(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for name, tc := range map[string]struct {
		// at is the server at w's address; own is the lifetime of a's certificate.
		at   func(t *testing.T, n *node, w *member) string
		own  time.Duration
		want []string
	}{
		"another cluster": {own: year, at: func(t *testing.T, n *node, _ *member) string {
			id := founded(n.cfg)["w"]
			return voter(t, newAuthority(t, id.ClusterID), id, year)
		}, want: []string{"FAIL is not a member of cluster // raftwitness join, with"}},
		"this cluster, which has renewed its authority without this server": {own: year,
			at: func(t *testing.T, n *node, _ *member) string {
				id := otherIdentity(n, "w")
				return voter(t, newAuthority(t, id.ClusterID), id, year)
			}, want: []string{"FAIL the CA was renewed without // shimctl node replace a"}},
		"one that was enrolled after a renewal of the authority": {own: year,
			at: func(t *testing.T, n *node, _ *member) string {
				id := otherIdentity(n, "w")
				next, err := authorityOf(t, n).Successor(id.ClusterID, n.now)
				if err != nil {
					t.Fatal(err)
				}
				return voter(t, next, id, year)
			}, want: []string{"FAIL the CA was renewed without // shimctl witness replace"}},
		"another member": {own: year, at: func(t *testing.T, n *node, _ *member) string {
			return voter(t, authorityOf(t, n), otherIdentity(n, "b"), year)
		}, want: []string{"FAIL (Raft): b- // correct members.w.raft"}},
		"a re-enrolled member": {own: year, at: func(t *testing.T, n *node, w *member) string {
			w.server = "w-00000000"
			return voter(t, authorityOf(t, n), otherIdentity(n, "w"), year)
		}, want: []string{"ok it was replaced since this node was enrolled, and was w-00000000 then"}},
		"one with a part that it should not have": {own: year, at: func(t *testing.T, n *node, w *member) string {
			w.peer, n.running = testenv.Address(t), true
			return voter(t, authorityOf(t, n), otherIdentity(n, "w"), year)
		}, want: []string{
			`FAIL has the role "witness" in the cluster, but the configuration says "data" // correct members.w`,
			"FAIL (peer): connection refused // ss -ltnp",
		}},
		"one whose certificate has expired": {own: year, at: func(t *testing.T, n *node, _ *member) string {
			return voter(t, authorityOf(t, n), otherIdentity(n, "w"), time.Millisecond)
		}, want: []string{"FAIL its certificate has expired: on // shimctl witness replace"}},
		"one whose certificate is about to expire": {own: year, at: func(t *testing.T, n *node, _ *member) string {
			n.now = n.now.Add(year - 20*24*time.Hour)
			return voter(t, authorityOf(t, n), otherIdentity(n, "w"), year)
		}, want: []string{"ok w is reachable at", "warn the certificate of w- // shimctl witness replace"}},
		"this node's certificate has expired": {own: time.Millisecond, at: func(t *testing.T, n *node, _ *member) string {
			return voter(t, authorityOf(t, n), otherIdentity(n, "w"), year)
		}, want: []string{"FAIL it rejects this node's certificate // systemctl restart kineshim renews it"}},
		"a non-TLS server that sends first": {own: year, at: func(t *testing.T, _ *node, _ *member) string {
			return answering(t, func(c net.Conn) { fmt.Fprint(c, "SSH-2.0-OpenSSH_9.6\r\n") })
		}, want: []string{"FAIL another program is listening there: it isn't raftwitness // ss -ltnp"}},
		"a server that disconnects": {own: year, at: func(t *testing.T, _ *node, _ *member) string {
			return answering(t, func(c net.Conn) { c.Read(make([]byte, 1<<10)) })
		}, want: []string{"FAIL another program is listening there: it isn't raftwitness // ss -ltnp"}},
		"a silent server": {own: year, at: func(t *testing.T, _ *node, _ *member) string { return listen(t).Addr().String() },
			want: []string{"FAIL timed out after 2s: raftwitness or its disk is hung, another program // " +
				"systemctl status raftwitness"}},
		"nobody": {own: year, at: func(t *testing.T, n *node, _ *member) string {
			n.running = true
			return testenv.Address(t)
		}, want: []string{"FAIL connection refused: the machine is up, but nothing is listening on that port // " +
			"systemctl status raftwitness"}},
		"no listener before the first start": {own: year,
			at: func(t *testing.T, _ *node, _ *member) string { return testenv.Address(t) },
			want: []string{"warn connection refused: the machine is up, but nothing is listening on that port // " +
				"if the cluster has not been started yet"}},
	} {
		t.Run(name, func(t *testing.T) {
			n, _, _ := enrolledNode(t, tc.own)
			w := n.member(t, "w")
			w.raft = tc.at(t, n, &w)
			n.only(w)
			doctortest.Expect(t, n.checkPorts(n.reachAll(t.Context(), probe.LocalNetwork{})), tc.want...)
		})
	}
}

// otherIdentity is that of another member of n's cluster.
func otherIdentity(n *node, name string) raftmember.Identity {
	id := *n.enrollment.id
	p, _ := id.PeerByName(name)
	id.Name, id.ServerID, id.Role = p.Name, p.ServerID, p.Role
	return id
}

// deaf is a network in which each address has its own error.
type deaf map[string]error

func (d deaf) Dial(_ context.Context, address string) (net.Conn, error) {
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: d[address]}
}

func (d deaf) ToWitness() probe.Network { return d }

func (deaf) Ask(context.Context, net.Conn, probe.Caller) (transport.Answer, error) {
	return transport.Answer{}, errors.New("nobody is asked")
}

func TestPorts_ClassifiesConnectionErrors(t *testing.T) {
	syscallError := func(e syscall.Errno) error { return os.NewSyscallError("connect", e) }
	for name, tc := range map[string]struct {
		err  error
		want string
	}{
		"a firewall that drops": {os.ErrDeadlineExceeded,
			"FAIL timeout after 2s // ufw allow proto tcp from 192.168.1.10 to any port 2384,2383,5433"},
		"the kernel gave up": {syscallError(syscall.ETIMEDOUT),
			"FAIL timeout after 2s // firewall-cmd --permanent --add-port=2384/tcp --add-port=2383/tcp --add-port=5433/tcp"},
		"no route": {syscallError(syscall.EHOSTUNREACH),
			"FAIL unreachable: no route to host // ip route get 192.168.1.11"},
		"no network": {syscallError(syscall.ENETUNREACH),
			"FAIL unreachable: network is unreachable // ip route get 192.168.1.11"},
		"no such name": {&net.DNSError{Err: "no such host", Name: "b"},
			"FAIL the name can't be resolved // /etc/hosts"},
		"refused":        {syscallError(syscall.ECONNREFUSED), "warn refused // systemctl status kineshim"},
		"something else": {syscallError(syscall.EPERM), "FAIL operation not permitted // ip route get"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			b := n.member(t, "b")
			n.only(b)
			got := n.checkPorts(n.reachAll(t.Context(), deaf{b.raft: tc.err, b.peer: tc.err, b.postgres: tc.err}))
			doctortest.Expect(t, got, tc.want)
			const all = "2384 (Raft), 192.168.1.11:2383 (peer), 192.168.1.11:5433 (PostgreSQL): "
			if !strings.Contains(got[0].Summary, all) {
				t.Errorf("%s: not all three ports are named", got[0].Summary)
			}
		})
	}
}

func TestPorts_RemediesResolveHostNames(t *testing.T) {
	n := newNode(t)
	b := n.member(t, "b")
	n.self.raft, b.raft, b.peer, b.postgres = "a.test:2384", "127.0.0.1:2384", "", ""
	n.only(b)
	doctortest.Expect(t, n.checkPorts(n.reachAll(t.Context(), deaf{b.raft: os.ErrDeadlineExceeded})),
		"FAIL timeout // ufw allow proto tcp from 127.0.0.1 to any port 2384")
	b.raft = "localhost:2384"
	n.only(b)
	doctortest.Expect(t, n.checkPorts(n.reachAll(t.Context(),
		deaf{b.raft: os.NewSyscallError("connect", syscall.EHOSTUNREACH)})),
		"FAIL no route // ip route get $(getent ahosts localhost |")
}

func TestPorts_RemediesForRemoteWitness(t *testing.T) {
	n, _, _ := enrolledNode(t, time.Hour)
	w, stranger := n.member(t, "w"), founded(n.cfg)["w"]
	w.server = raftmember.NewRemoteServerID("w")

	for address, want := range map[string]string{
		testenv.Address(t): "FAIL connection refused // ufw allow proto tcp from any to",
		voter(t, newAuthority(t, stranger.ClusterID), stranger, time.Hour): "FAIL has not joined // | ssh 127.0.0.1 sudo",
	} {
		w.raft, n.running = address, true
		n.only(w)
		doctortest.Expect(t, n.checkPorts(n.reachAll(t.Context(), probe.LocalNetwork{})), want)
	}
}
