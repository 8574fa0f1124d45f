package transport

import (
	"net"
	"strings"
	"testing"
	"time"

	"kineshim/raftwitness/member"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

// listening returns a group of w. The test takes its departures.
func listening(t *testing.T) (ids map[string]member.Identity, w *Group) {
	t.Helper()
	l := listen(t, "w")
	ids = votertest.Identities(votertest.Promise,
		map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:1", "w": l.Addr().String()})
	return ids, testGroup(t, ids["w"], l, nil)
}

func TestDepartReturnsWhenTheVoterActsOnIt(t *testing.T) {
	ids, w := listening(t)
	result := make(chan error, 1)
	go func() {
		result <- Depart(votertest.Timeout(t, votertest.Patience), nil, ids["a"], votertest.Peer(t, ids["a"], "w"), 7)
	}()
	d := <-w.departures
	if d.Server != ids["a"].ServerID || d.Term != 7 {
		t.Errorf("%+v", d)
	}
	select {
	case err := <-result:
		t.Fatalf("returned before the voter acts on it: %v", err)
	case <-time.After(20 * time.Millisecond):
	}
	close(d.Known)
	if err := <-result; err != nil {
		t.Error(err)
	}
	testenv.Until(t, "the connection is closed", func() bool { return greeted(w.cfg.Listener) == 0 })
	select {
	case <-w.conns:
		t.Error("the connection was given to Raft")
	default:
	}
}

func TestOnlyVotersOfTheClusterAnnounceDepartures(t *testing.T) {
	ids, w := listening(t)
	strangers := votertest.Identities(votertest.Promise,
		map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:1", "w": votertest.Peer(t, ids["a"], "w").Raft})
	slow := ids["a"]
	slow.Promise *= 2
	forged := ids["a"]
	forged.ServerID = member.NewServerID("a")
	for _, tc := range []struct {
		name string
		id   member.Identity
		to   member.Peer
		want string
	}{
		{"another cluster", strangers["a"], votertest.Peer(t, strangers["a"], "w"), "not known here"},
		{"another promise", slow, votertest.Peer(t, ids["a"], "w"), "must be equal"},
		{"another incarnation of a", forged, votertest.Peer(t, ids["a"], "w"), "not a voter"},
		{"w itself", ids["w"], votertest.Peer(t, ids["w"], "w"), "still running"},
	} {
		err := Depart(votertest.Timeout(t, votertest.Patience), nil, tc.id, tc.to, 7)
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
	if err := Depart(t.Context(), nil, ids["a"], votertest.Peer(t, ids["a"], "w"), 0); err == nil {
		t.Error("a departure from no term")
	}
	select {
	case d := <-w.departures:
		t.Errorf("the voter was told %+v", d)
	default:
	}
}

// A deathwatch knows the voters as they were when its process started. Its notice must reach the
// current ones.
func TestDepart_ReachesReenrolledVoter(t *testing.T) {
	l := listen(t, "w")
	ids := votertest.Identities(votertest.Promise,
		map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:1", "w": l.Addr().String()})
	authority := votertest.NewAuthority(t, ids["a"].ClusterID)
	w := testGroup(t, ids["w"], l, func(cfg *Config) {
		cfg.TLS = votertest.Enrolled(t, authority, ids["w"], time.Hour).Server(AnyMember, Protocol)
	})
	credentials := votertest.Enrolled(t, authority, ids["a"], time.Hour)

	old := votertest.Peer(t, ids["a"], "w")
	old.ServerID = member.NewServerID("w")
	result := make(chan error, 1)
	go func() { result <- Depart(votertest.Timeout(t, votertest.Patience), credentials, ids["a"], old, 7) }()
	select {
	case d := <-w.departures:
		if d.Server != ids["a"].ServerID || d.Term != 7 {
			t.Errorf("told %+v", d)
		}
		close(d.Known)
	case err := <-result:
		t.Fatal(err)
	}
	if err := <-result; err != nil {
		t.Error(err)
	}
}

func TestDepart_TimesOut(t *testing.T) {
	ids, w := listening(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts, nobody answers
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	mute := votertest.Peer(t, ids["a"], "w")
	mute.Raft = silent.Addr().String()
	for name, to := range map[string]member.Peer{"busy": votertest.Peer(t, ids["a"], "w"), "mute": mute} {
		start := time.Now()
		if err := Depart(votertest.Timeout(t, 100*time.Millisecond), nil, ids["a"], to, 7); err == nil {
			t.Errorf("%s: no error", name)
		}
		if d := time.Since(start); d > votertest.Patience/2 {
			t.Errorf("%s: it took %v", name, d)
		}
	}
	w.Close()
	testenv.Until(t, "nobody waits for the voter any more", func() bool { return greeted(w.cfg.Listener) == 0 })
}
