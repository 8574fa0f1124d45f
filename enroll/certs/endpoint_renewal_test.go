package certs

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/observed"
	"kineshim/internal/pki"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

var seeds = flag.Uint64("seeds", 12, "how many random histories TestEndpointRenewal_RandomHistories runs")

// history is a world with what its faults allow to go wrong.
type history struct {
	*world
	// retired are the CAs that a renewal must make useless.
	retired []*pki.Authority
	// enrollment is that of the absent server, if it joins with a file.
	enrollment *member.Enrolment
	// diverged means that a server was rolled back or has joined while the two had different signers. Until
	// they agree again, a client may fail to verify the other server.
	diverged bool
}

// Servers crash between any two writes, stay down, are rolled back, and are replaced, while further renewals
// begin. Clients never lose an endpoint, and after the printed remedies they trust no retired CA.
func TestEndpointRenewal_RandomHistories(t *testing.T) {
	testenv.Slow(t, "makes thousands of TLS handshakes")
	var crashes []string
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := &history{world: newWorld(t, seed, clientKind(seed%5%3), clientKind(seed%7%3))}
			h.renew(h.servers[:]...)
			for range 60 {
				did := h.act(h.servers[h.random.IntN(2)])
				t.Log(did)
				h.requireConnections()
			}
			h.finish()
			crashes = append(crashes, h.crashes...)
		})
	}

	for _, file := range []string{
		"tls/endpoint.pem", "clients/ca-renewal.json", "clients/ca.crt", "clients/server.key", "clients/server.crt",
	} {
		if !slices.Contains(crashes, file) {
			t.Errorf("no server has crashed after writing %s", file)
		}
	}
}

// act does something random to the server, and describes that.
func (h *history) act(s *server) string {
	h.now = h.now.Add(time.Duration(h.random.IntN(20)) * time.Second)
	bothRun := s.renewal != nil && s.other.renewal != nil
	did := "a step"

	switch n := h.random.IntN(40); {
	case s.isAbsent && n < 4:
		did = "a join"
		h.join(s)
	case s.isAbsent:
		s.other.step()
	case s.renewal == nil && n < 25:
		did = "a start"
		s.start()
	case n == 0 && bothRun:
		did = "a renewal"
		h.renew(s, s.other)
	case n == 1 && bothRun:
		did = "a theft"
		h.replace(s)
	case n == 2:
		did = "a stop"
		s.renewal = nil
	case n < 5 || (s.isOld && n < 20):
		s.isOld = !s.isOld
		did = fmt.Sprint("a change of version; old: ", s.isOld)
		s.start()
		h.diverged = h.diverged || s.isOld
	case n < 8 || n > 37:
		did = "a restart of its client"
		s.restartClient()
	case n < 18:
		did = "the remedy"
		h.followRemedy(s)
	default:
		s.step()
	}
	return s.cfg.Name + ": " + did
}

// renew renews the cluster's CA on the servers.
func (h *history) renew(servers ...*server) {
	next, err := servers[0].renewal.Store.authorities.current().Successor("c", time.Now())
	h.must(err)
	for _, s := range h.servers {
		cas := s.authorities()
		h.retired = append(h.retired, cas.Endpoint, cas.Clients)
	}
	for _, s := range servers {
		s.renewClusterCA(next)
	}
}

func (h *history) replace(s *server) {
	h.renew(s.other)
	s.renewal, s.isAbsent, h.enrollment = nil, true, nil
	if h.random.IntN(2) == 0 {
		h.enroll(s)
	}
}

func (h *history) enroll(s *server) {
	if s.other.renewal == nil {
		s.other.start()
	}
	e, err := s.other.renewal.Store.Enroll(s.id, nil)
	h.must(err)
	h.enrollment = &e
}

func (h *history) join(s *server) {
	if h.enrollment == nil {
		h.enroll(s)
	}
	h.must(os.RemoveAll(s.cfg.DataDir))
	h.must(h.enrollment.Certificates.Save(s.tlsDir()))
	s.isAbsent, h.diverged = false, true
	s.start()
	s.restartClient()
}

// followRemedy does what the server's condition says, if it fails.
func (h *history) followRemedy(s *server) {
	if s.renewal == nil || s.isOld || !s.renewal.Condition().Fails() {
		return
	}
	s.restartClient()
	if s.renewal.Condition().Params.(observed.StaleClients).Service == "" {
		_, _ = s.renewal.confirm(h.t.Context()) // after a refusal, the condition keeps failing
	}
}

func (h *history) requireConnections() {
	h.t.Helper()
	a, b := h.servers[0], h.servers[1]
	if !a.isAbsent && !b.isAbsent && a.authorities().Endpoint.Equal(b.authorities().Endpoint) {
		h.diverged = false
	}

	for _, s := range h.servers {
		if s.kind == noClient || s.isAbsent {
			continue
		}
		for _, to := range h.servers {
			if to.renewal == nil || (to != s && h.diverged) {
				continue
			}
			if err := s.connect(to); err != nil {
				h.t.Fatalf("the client of %s can't connect to %s: %v", s.cfg.Name, to.cfg.Name, err)
			}
		}
	}
}

// finish upgrades and starts the servers, and follows their remedies. An absent server may stay absent.
func (h *history) finish() {
	if i := slices.IndexFunc(h.servers[:], func(s *server) bool { return s.isAbsent }); i >= 0 && h.random.IntN(2) == 0 {
		h.join(h.servers[i])
	}
	present := slices.DeleteFunc(slices.Clone(h.servers[:]), func(s *server) bool { return s.isAbsent })

	inProgress := func(s *server) bool { return s.renewal == nil || s.isOld || !s.renewal.isComplete() }
	for round := 0; round < 100 && slices.ContainsFunc(present, inProgress); round++ {
		for _, s := range present {
			if s.renewal == nil || s.isOld {
				s.isOld = false
				s.start()
			}
			h.now = h.now.Add(time.Minute)
			s.step()
			h.followRemedy(s)
			h.requireConnections()
		}
	}

	for _, s := range present {
		if s.renewal == nil || s.renewal.step(h.t.Context(), h.now) || s.renewal.Condition().Status != health.OK {
			h.t.Fatalf("the renewal on %s isn't complete", s.cfg.Name)
		}
		if s.kind == noClient {
			s.restartClient()
		}
		for _, ca := range h.retired {
			if s.handshake(h.endpointOf(ca)) == nil {
				h.t.Fatalf("the client of %s still trusts a retired CA", s.cfg.Name)
			}
		}
	}
}

// settle lets both servers take all steps that they can, and returns whether each asks for a restart.
func (w *world) settle() (needed [2]bool) {
	for range 20 {
		for i, s := range w.servers {
			if s.renewal == nil {
				s.start()
			}
			w.now = w.now.Add(time.Minute)
			s.step()
			needed[i] = s.renewal != nil && s.renewal.Condition().Fails()
		}
	}
	return needed
}

func TestEndpointRenewal_AsksForTwoRestarts(t *testing.T) {
	h := &history{world: newWorld(t, 1, k3sClient, k3sClient)}
	a, b := h.servers[0], h.servers[1]
	require := func(when string, want [2]bool) {
		t.Helper()
		if got := h.settle(); got != want {
			t.Fatalf("%s: a restart is needed on %v; want %v", when, got, want)
		}
	}
	require("in a new cluster", [2]bool{})

	b.isOld = true
	b.start()
	h.renew(a, b)
	require("beside 0.7.0", [2]bool{})
	if why := a.renewal.Waiting(); !strings.Contains(why, "upgrade it") {
		t.Errorf("Waiting() = %q; want the advice to upgrade", why)
	}

	b.isOld = false
	b.start()
	require("after the upgrade", [2]bool{true, true})
	if _, err := a.renewal.confirm(t.Context()); err == nil {
		t.Error("confirm() has accepted a k3s that hasn't restarted")
	}

	a.restartClient()
	require("before a rollback of a", [2]bool{false, true})
	a.isOld = true
	a.start()
	a.restartClient() // it reads only the old CA
	a.isOld = false
	a.start()
	require("after a rollback of a", [2]bool{true, true})

	for _, afterBoth := range [][2]bool{{true, true}, {}} {
		a.restartClient()
		require("after a restart on a", [2]bool{false, true})
		b.restartClient()
		require("after a restart on both", afterBoth)
	}
}

// Such a server may be configured to issue them later, and passes its signer on to a new server.
func TestEndpointRenewal_WithoutClientCertificates(t *testing.T) {
	h := &history{world: newWorld(t, 1, otherClient, otherClient)}
	for _, s := range h.servers {
		s.cfg.AcceptPlainText = new(true)
		s.start()
	}
	h.renew(h.servers[:]...)

	if needed := h.settle(); needed != [2]bool{} {
		t.Errorf("a restart is needed on %v; want none", needed)
	}
	for _, s := range h.servers {
		if slices.ContainsFunc(h.retired, s.authorities().Endpoint.Equal) {
			t.Errorf("%s still has the old CA", s.cfg.Name)
		}
	}
}

// init --from creates a cluster with a CA of its own, perhaps in a directory where a renewal was in progress.
func TestEndpointRenewal_NewClusterDropsLeftoverCAs(t *testing.T) {
	h := &history{world: newWorld(t, 1, k3sClient, k3sClient)}
	a := h.servers[0]
	h.renew(h.servers[:]...)
	h.settle()
	h.retired = append(h.retired, a.authorities().Clients)

	e, err := a.id.Enrolment(votertest.NewAuthority(t, "c"), time.Hour)
	h.must(err)
	h.must(e.Certificates.Save(a.tlsDir()))
	a.start()
	a.restartClient()

	h.must(a.connect(a))
	for _, ca := range h.retired {
		if a.handshake(h.endpointOf(ca)) == nil {
			t.Error("k3s trusts a CA of the previous cluster")
		}
	}
}
