package raftwitness

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/netio/dialfailure"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/internal/timers"
	"kineshim/raftwitness/election"
	"kineshim/raftwitness/incarnation/registry"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/storage"
	"kineshim/raftwitness/transport"

	"github.com/hashicorp/raft"
)

// A follower sends nothing to the other follower until the leader is lost, so faults between the
// two would stay hidden until the election. Probes rehearse it without changing a term. Each opens
// a new connection, with the address, handshake and admission checks of a vote, and asks whether the
// voter could store one.
//
// Data nodes probe the witness. The witness probes the data nodes that don't lead and reports the
// result in its replies: if its log is the longer one, it must win the election and call the standby.
//
// With a remote witness, most probes use the link instead: see probe_remote.go.

// Probe is the latest result of testing whether a voter's vote can be counted on.
type Probe struct {
	// Reachable: the voter answered recently.
	Reachable bool
	// Problem is why its vote can't be counted on, as a clause with the cause and the remedy, such as
	// "its disk is not writable: ...". It is "" if the vote can be counted on, and never "" if the
	// voter is unreachable.
	Problem string
	// Warning is a fault that doesn't prevent a failover now, as a clause of the same form.
	Warning string
	// Unwritable: the voter is known to be unable to store anything, as opposed to being slow or
	// unreachable. Problem has the cause.
	Unwritable bool
	// Hears has the names of the data nodes that the witness had heard from within hearsWithin when
	// it answered the last probe. It is empty for a data node and for an older witness.
	Hears []string
	// LastSucceeded is true if the latest probe succeeded. Unlike Reachable, it has no grace period.
	LastSucceeded bool
}

const (
	// probeEvery is the interval of probes, each of which costs a TLS handshake, and of disk checks.
	probeEvery = 2 * time.Second
	// inTouchProbeEvery replaces it while other traffic shows that the voter is reachable.
	inTouchProbeEvery = 6 * time.Second
	// reprobeEvery replaces it after a bad result, so that a recovery shows soon.
	reprobeEvery = 500 * time.Millisecond
	// probeGrace is how long probes must fail before that is reported. It covers two timeouts in a
	// row, and with one more probeEvery for the witness's report it stays below 10 s.
	probeGrace = 7500 * time.Millisecond
	// hearsWithin spans one probeEvery and a slow answer.
	hearsWithin = 3 * time.Second
	// oneWayGrace is how long a voter that calls this one may be out of reach before its address is suspected.
	oneWayGrace = 3 * probeGrace
)

// probeState is what the probes of one voter have found.
type probeState struct {
	// answered is when the voter last replied, even with a refusal, and succeeded when it last
	// accepted a probe. Both begin at the time of the first attempt.
	answered, succeeded time.Time
	// plausible is when the voter last either accepted a probe, or was silent itself.
	plausible time.Time
	// health is the reply to the last successful probe; nil before the first.
	health *transport.Health
	// err is the error of the last probe.
	err error
	// rehearsal is the last successful probe on a new connection.
	rehearsal rehearsal
}

// failure returns the error of the last probe if probes have failed for probeGrace.
func (s probeState) failure() error {
	if time.Since(s.succeeded) <= probeGrace {
		return nil
	}
	return s.err
}

// probeResults has the state of each probed voter, by server ID.
type probeResults struct {
	mu       sync.Mutex
	byServer map[string]probeState
}

func (r *probeResults) of(server string) probeState {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byServer[server]
}

func (r *probeResults) set(server string, s probeState) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byServer == nil {
		r.byServer = map[string]probeState{}
	}
	r.byServer[server] = s
}

// prober tests the other voters and this voter's disk, and answers the others' probes. It only
// reads the voter's state.
type prober struct {
	voter    probingVoter
	identity member.Identity
	raft     *raft.Raft
	lease    *election.Lease
	group    *transport.Group
	store    *storage.Store
	registry *registry.Registry
	isVoid   func() bool
	log      *slog.Logger
	dir      string
	// volatile is why dir may not survive a reboot; "" if it will.
	volatile string
	results  probeResults
	dials    lastDials
}

// probingVoter is what a prober needs of its Node.
type probingVoter interface {
	Record() (*record.Record, uint64)
	Changes() (c <-chan struct{}, stop func())
	OtherVoters() []record.Member
	peers() []member.Peer
	voterOf(server string) (member.Peer, bool)
	replaced(server string) bool
	votes(server string) bool
	isMember() bool
	isRemote() bool
	lastCall(server string) time.Time
	moveOf(record.Member) (_ Move, moved bool)
	sendBy(transport.Route, record.Member, transport.Message) (transport.Reply, error)
}

func newProber(n *Node) *prober {
	return &prober{
		voter: n, identity: n.cfg.Identity, raft: n.raft, lease: n.lease, group: n.group, store: n.store,
		registry: n.registry, isVoid: n.voided.Load, log: n.cfg.Log,
		dir: n.cfg.Dir, volatile: fsutil.VolatileWarning(n.cfg.Dir),
	}
}

// probeOthers probes until ctx is done. Each voter has its own goroutine, so that one that is down
// doesn't delay the probes of another.
func (pr *prober) probeOthers(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	changes, stop := pr.voter.Changes()
	defer stop()
	started := map[string]bool{}
	for ctx.Err() == nil {
		for _, p := range pr.voter.peers() {
			if p.Role != pr.identity.Role && !started[p.ServerID] {
				started[p.ServerID] = true
				wg.Go(func() { pr.probeVoter(ctx, p.ServerID) })
			}
		}
		select {
		case <-changes:
		case <-ctx.Done():
		}
	}
}

// probeVoter probes the server until it is replaced or ctx is done.
func (pr *prober) probeVoter(ctx context.Context, server string) {
	var s probeState
	var probed time.Time
	for ctx.Err() == nil && !pr.voter.replaced(server) {
		began := time.Now()
		p, isVoter := pr.voter.voterOf(server)
		_, leader := pr.raft.LeaderWithID()
		leads := p.Role == record.Data && string(leader) == server
		switch {
		case !isVoter || pr.isVoid(), leads && !pr.lacksLink(server):
			s = probeState{}
		case s.healthy() && pr.isInTouch(p.Member, s) && began.Sub(probed) < inTouchProbeEvery-timers.Every:
			s.answered, s.succeeded = began, began
		default:
			s, probed = pr.probeOnce(p, s), began
		}
		pr.results.set(server, s)
		every := probeEvery
		if !isVoter || s != (probeState{}) && !s.healthy() {
			every = reprobeEvery
		}
		timers.Sleep(ctx, timers.Align(every-time.Since(began)))
	}
}

func (s probeState) healthy() bool { return s.err == nil && s.health != nil && s.health.Problem == "" }

// isInTouch reports whether other traffic shows that the voter is reachable, so that fewer probes suffice.
func (pr *prober) isInTouch(m record.Member, s probeState) bool {
	switch {
	case pr.voter.isRemote():
		return !pr.lacksLink(m.ServerID) && time.Since(pr.voter.lastCall(m.ServerID)) < hearsWithin
	case m.Remote() && s.rehearsal.due(pr.group.Link(m.ServerID)):
		return false
	}
	return pr.isPrimary() && pr.answersHeartbeats(m.ServerID)
}

func (pr *prober) isPrimary() bool {
	r, _ := pr.voter.Record()
	return r.Primary == pr.identity.Name
}

func (pr *prober) answersHeartbeats(server string) bool {
	age, ok := pr.lease.Age(server, pr.raft.CurrentTerm())
	return ok && age < probeEvery && pr.raft.State() == raft.Leader
}

func (pr *prober) probeOnce(p member.Peer, s probeState) probeState {
	if s.succeeded.IsZero() {
		s = probeState{answered: time.Now(), succeeded: time.Now(), plausible: time.Now()}
	}
	r, err := pr.sendProbe(p.Member, &s.rehearsal)
	if r.Server == p.ServerID {
		s.answered = time.Now()
	}
	if s.err = err; err == nil {
		s.succeeded, s.health = time.Now(), &r.Health
	}
	if err == nil || time.Since(pr.voter.lastCall(p.ServerID)) > probeGrace {
		s.plausible = time.Now()
	}
	return s
}

// probesOf is Status.Probes. A reason in apart explains a failure better than its error does.
func (pr *prober) probesOf(peers []member.Peer, apart map[string]string) map[string]Probe {
	own := Probe{Reachable: true, Problem: pr.store.Problem(), Warning: pr.volatile, Unwritable: pr.store.Unwritable()}
	if v := pr.registry.Void(); v != nil {
		own.Problem = "it is out of the cluster: " + v.Why
	}
	all := map[string]Probe{pr.identity.Name: own}
	for _, p := range peers {
		s := pr.results.of(p.ServerID)
		result := Probe{Reachable: true}
		if s.health != nil {
			result.Problem, result.Warning = s.health.Problem, s.health.Warning
		}
		if s.health != nil && s.failure() == nil {
			result.Unwritable = s.health.Unwritable
		}
		if s.health != nil && s.err == nil {
			result.Hears, result.LastSucceeded = s.health.Hears, true
		}
		switch err := s.failure(); {
		case err != nil && time.Since(s.answered) > probeGrace:
			result.Reachable = false
			result.Problem = fmt.Sprintf("%s can't connect to it (%v): %s",
				pr.identity.Name, pr.evidence(p, err), connectRemedy(pr.identity.Name, p, err))
		case err != nil:
			result.Problem = fmt.Sprintf("it answers, but can't vote with %s: %v", pr.identity.Name, err)
		case s.health == nil:
			continue
		}
		if move, moved := pr.voter.moveOf(p.Member); moved && !result.Reachable {
			result.Problem = move.String()
		}
		if why := apart[p.Name]; why != "" && s.failure() != nil {
			result.Problem = why
		}
		all[p.Name] = result
	}
	return all
}

// evidence describes the error of a probe with its likely causes, if the probe failed to connect. A
// failed authentication has a more specific error.
func (pr *prober) evidence(p member.Peer, err error) string {
	last := pr.dials.failureOf(p.ServerID)
	if last.Kind == "" || last.Kind == dialfailure.NotAuthenticated || last.Kind != dialfailure.KindOf(err) {
		return err.Error()
	}
	return last.Describe(dialfailure.Member{Name: p.Name, Server: p.Role == record.Data, Remote: p.Remote()})
}

// connectRemedy returns what to check if self's probes of p fail with err. A void copy of p rejects
// the certificates of members that have joined since it was copied.
func connectRemedy(self string, p member.Peer, err error) string {
	if pki.RefusedByPeer(err) {
		return fmt.Sprintf("the host at %s rejects the certificate of %s. If this persists, check that on %[2]s this "+
			"address resolves to %s and not to a copy of it, and check both clocks", p.Raft, self, p.Name)
	}
	return "check that it is running, and the network and firewall between the two"
}

// health answers a probe by an admitted caller.
func (pr *prober) health(caller string) transport.Health {
	h := transport.Health{Warning: pr.volatile, Unwritable: pr.store.Unwritable()}
	if pr.identity.Role == record.Witness {
		h.Hears = pr.hears()
	}
	p, _ := pr.voter.voterOf(caller)
	name := cmp.Or(p.Name, caller)
	switch problem, err := pr.store.Problem(), pr.results.of(caller).failure(); {
	case problem != "":
		h.Problem = problem
	case !pr.voter.isMember() || !pr.voter.votes(caller):
		h.Problem = fmt.Sprintf("its Raft configuration doesn't include both it and %s yet: "+
			"if this persists, check its connection to the primary", name)
	case pr.voter.isRemote():
		h.Problem = pr.linkProblem(caller)
	case err != nil && pr.identity.Role == record.Witness:
		h.Problem = fmt.Sprintf("it can't connect to %s (%.200v)", name, pr.evidence(p, err))
		if move, moved := pr.voter.moveOf(p.Member); moved {
			h.Problem = fmt.Sprintf("%.200s: set the new address under members in raftwitness.yaml, and restart the "+
				"witness. Or, if both servers are running: shimctl witness replace --yes", move)
		} else if time.Since(pr.results.of(caller).plausible) > oneWayGrace {
			h.Problem += ": check the address of " + name + ", and the network and firewall between the two. " +
				"If the address has changed, run: shimctl witness replace --yes"
		}
	}
	return h
}

// hears returns the names of the data nodes that have recently called this voter or led it.
func (pr *prober) hears() (names []string) {
	_, leader := pr.raft.LeaderWithID()
	for _, p := range pr.voter.peers() {
		last := pr.voter.lastCall(p.ServerID)
		if p.ServerID == string(leader) {
			last = pr.raft.LastContact()
		}
		if p.Role == record.Data && time.Since(last) <= hearsWithin {
			names = append(names, p.Name)
		}
	}
	return names
}

// checkDisk tests this voter's disk until ctx is done, and logs changes.
func (pr *prober) checkDisk(ctx context.Context) {
	if pr.volatile != "" {
		pr.log.Warn("this voter's state is volatile", "why", pr.volatile, "dir", pr.dir)
	}
	for was := ""; ctx.Err() == nil; timers.Sleep(ctx, timers.Align(probeEvery)) {
		pr.store.Check()
		switch problem := pr.store.Problem(); {
		case problem == was:
		case problem == "":
			pr.log.Info("this voter can store a vote again")
			was = ""
		default:
			pr.log.Error("this voter can't store a vote", "why", problem, "dir", pr.dir)
			was = problem
		}
	}
}
