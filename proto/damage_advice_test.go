package proto

import (
	"strings"
	"testing"
	"time"
)

func TestAdvice_Damage(t *testing.T) {
	damage := func(n *NodeStatus, scope string) {
		n.State.DataDamaged, n.State.Integrity = true, &Integrity{DamageScope: scope, Disk: "/dev/sd" + n.Name}
	}
	for name, c := range map[string]struct {
		change         func(st *StatusResponse, a, b *NodeStatus)
		want, unwanted []string
	}{
		"standby": {func(_ *StatusResponse, _, b *NodeStatus) { damage(b, "keys") },
			[]string{"wait: the damaged data on b", "disk of b (/dev/sdb)"}, []string{"backup"}},
		"standby of an older version": {func(_ *StatusResponse, _, b *NodeStatus) { b.State.DataDamaged = true },
			[]string{"wait: the damaged data on b", "disk of b"}, nil},
		"standby, and the primary is down": {func(_ *StatusResponse, a, b *NodeStatus) {
			damage(b, "keys")
			a.Reachable = false
		}, []string{"bring a back", "init --from"}, []string{"wait:"}},
		"primary with a standby in sync": {func(_ *StatusResponse, a, b *NodeStatus) {
			damage(a, "keys")
			b.InSync = true
		}, []string{"wait: b has a better copy", "disk of a"}, []string{"--force", "--accept-loss"}},
		"serving primary with a standby that catches up": {func(_ *StatusResponse, a, b *NodeStatus) {
			damage(a, "files")
			a.State.GateOpen, b.State.Streaming = true, true
		}, []string{"wait: b has a better copy"}, []string{"--force"}},
		"paused": {func(st *StatusResponse, a, b *NodeStatus) {
			damage(a, "keys")
			b.InSync, st.Paused = true, true
		}, []string{"takes over after shimctl resume"}, []string{"wait:"}},
		"standby not in sync": {func(_ *StatusResponse, a, _ *NodeStatus) { damage(a, "keys") },
			[]string{"stop kineshim on a", "promote b --force", "init --from", "--accept-loss"}, []string{"wait:"}},
		"standby down, primary serving": {func(_ *StatusResponse, a, b *NodeStatus) {
			damage(a, "keys")
			a.State.GateOpen, b.Reachable = true, false
		}, []string{"bring b back", "shimctl backup restore"}, []string{"--accept-loss"}},
		"both": {func(_ *StatusResponse, a, b *NodeStatus) {
			damage(a, "keys")
			damage(b, "files")
			b.InSync = true
		}, []string{"both copies are damaged", "/dev/sda", "/dev/sdb"}, []string{"--force", "wait:"}},
		"applications": {func(_ *StatusResponse, a, _ *NodeStatus) { damage(a, "applications") },
			[]string{"--database", "REINDEX", "shimctl verify", "b is not rewound"}, []string{"--accept-loss"}},
	} {
		a := &NodeStatus{Name: "a", Reachable: true, InSync: true, State: &NodeState{DataComplete: true}}
		b := &NodeStatus{Name: "b", Reachable: true, State: &NodeState{DataComplete: true}}
		st := &StatusResponse{Primary: "a", Leader: "a", Nodes: []*NodeStatus{a, b}}
		c.change(st, a, b)
		got := strings.Join(st.Advice(), "\n")
		for _, want := range c.want {
			if !strings.Contains(got, want) {
				t.Errorf("%s: no %q in:\n%s", name, want, got)
			}
		}
		for _, unwanted := range c.unwanted {
			if strings.Contains(got, unwanted) {
				t.Errorf("%s: %q in:\n%s", name, unwanted, got)
			}
		}
		if n := len(st.DamageAdvice()); n > 4 {
			t.Errorf("%s: an alarm can't hold %d entries", name, n)
		}
	}
}

func TestIntegrity_Texts(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for want, i := range map[string]*Integrity{
		"":                                   nil,
		"last verified 2026-01-02 03:04 UTC": {VerifiedUnixMilli: at.UnixMilli(), KeysVerified: true},
		"last verified 2026-01-02 03:04 UTC, but " + KeysUnverified: {VerifiedUnixMilli: at.UnixMilli()},
		"not verified yet; a scrub is in progress":                  {Scrub: &Progress{}, ScrubError: "timeout"},
	} {
		if got := i.Verification(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	i := &Integrity{RepairedUnixMilli: at.UnixMilli()}
	if i.RecentRepair(at.Add(time.Hour)) == "" || i.RecentRepair(at.Add(2*repairShownFor)) != "" {
		t.Error("a repair must be shown only while it is recent")
	}
}
