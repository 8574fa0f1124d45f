package upgradecmd

import (
	"encoding/json"
	"strings"
	"testing"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/statuscmd"
	"kineshim/internal/version"
	"kineshim/proto"
)

var shimctl = ShimctlWith(NewUpgradeCheck, NewUpgradeFinish, NewPostgres, NewVersion, statuscmd.NewStatus)

// running returns a healthy cluster whose members run the given versions, as reported by a kineshim
// that supports levels. "old" supports only level 1.
func running(level uint32, a, b, w string) func() *proto.StatusResponse {
	return func() *proto.StatusResponse {
		return Variant(Paired, func(st *proto.StatusResponse) {
			st.Level = level
			for i, v := range []string{a, b, w} {
				n := st.Nodes[i]
				n.Version, n.Level = v, 2
				if v == "old" {
					n.Level = 1
				}
				if n.State != nil {
					n.State.Version = v
				}
			}
		})
	}
}

func TestUpgradeCheck_ShowsNextStep(t *testing.T) {
	const next = "new"
	for name, tc := range map[string]struct {
		st     *proto.StatusResponse
		step   upgradeStep
		member string
		says   []string
		code   int
	}{
		"the witness first": {running(1, "old", "old", "old")(), upgradeAMember, "w",
			[]string{"on w: install raftwitness new", "safe: yes"}, exitcode.OK},
		"then the standby": {running(1, "old", "old", next)(), upgradeAMember, "b",
			[]string{"on b: install kineshim new", "safe: yes"}, exitcode.OK},
		"then a switchover": {running(1, "old", next, next)(), switchOver, "b",
			[]string{"shimctl promote b", "a then becomes the standby"}, exitcode.OK},
		"then the former primary": {Variant(running(1, "old", next, next),
			func(st *proto.StatusResponse) { st.Primary = "b" }), upgradeAMember, "a",
			[]string{"on a: install kineshim new"}, exitcode.OK},
		"at last the level": {running(1, next, next, next)(), finishUpgrade, "",
			[]string{"shimctl upgrade-finish"}, exitcode.OK},
		"then nothing": {running(2, next, next, next)(), nothingLeft, "",
			[]string{"nothing: all members run new"}, exitcode.OK},
		"no restart while the standby is cloned": {Variant(running(2, next, next, next), func(st *proto.StatusResponse) {
			st.Armed, st.Nodes[1].State.Progress = false, &proto.Progress{What: "clone"}
		}), nothingLeft, "", []string{"nothing: all members run new", "NOT NOW: b is busy: clone"}, exitcode.Unsafe},
		"not while the standby is cloned": {Variant(Cloning, func(st *proto.StatusResponse) { st.Nodes[2].Version = next }),
			upgradeAMember, "b",
			[]string{"NOT NOW: b is busy: clone"}, exitcode.Unsafe},
		"not while the witness is unreachable": {Variant(running(1, "old", "old", next),
			func(st *proto.StatusResponse) { st.Nodes[2].Reachable, st.Nodes[2].Health = false, "silent for 3s" }),
			upgradeAMember, "b", []string{"NOT NOW: w is not reachable: silent for 3s"}, exitcode.Unsafe},
		"not during a switchover": {Variant(running(1, "old", "old", next),
			func(st *proto.StatusResponse) { st.Busy = "switching over to b" }), upgradeAMember, "b",
			[]string{"NOT NOW: in progress: switching over to b"}, exitcode.Unsafe},
		"not while failover is paused": {Variant(running(1, "old", "old", next),
			func(st *proto.StatusResponse) {
				st.Armed, st.Paused, st.NotArmed = false, true, []string{"automatic failover is paused"}
			}), upgradeAMember, "b",
			[]string{"NOT NOW: automatic failover is paused"}, exitcode.Unsafe},
		"a member that was left behind takes no part": {Variant(running(2, next, next, "old"),
			func(st *proto.StatusResponse) {
				st.Armed, st.Nodes[2].Reachable = false, false
			}), upgradeAMember, "w", []string{"on w: install raftwitness new", "safe: yes"}, exitcode.OK},
	} {
		t.Run(name, func(t *testing.T) {
			s := []string{Serve(t, &FakeNode{OnStatus: Always(tc.st)})}
			shimctl.Invoke(t, s, "", "upgrade-check", "--to", next).Expect(t, tc.code, tc.says...)
			r := shimctl.Invoke(t, s, "", "upgrade-check", "--to", next, "-o", "json")
			r.Expect(t, tc.code)
			var u upgrade
			if err := json.Unmarshal([]byte(r.Stdout), &u); err != nil {
				t.Fatal(err)
			}
			if u.Next != tc.step || u.Member != tc.member || u.Safe != (tc.code == exitcode.OK) ||
				len(u.Members) != 3 || u.Version != next {
				t.Errorf("%+v", u)
			}
		})
	}
}

func TestUpgradeCheck_RefusesToSkipARelease(t *testing.T) {
	now := version.Version
	for _, c := range []struct{ servers, witness, to, why string }{
		{"0.6.0", "0.6.0", now, "Upgrade through 0.7.0, or with all members stopped"},
		{"0.6.0", "0.6.0", "0.7.0", ""},
		{"0.7.0", "0.6.0", now, ""}, // the witness is next
		{now, now, "0.7.0", ""},
		{now, now, "0.6.0", "roll back to 0.7.0 first"},
	} {
		u := checkUpgrade(running(2, c.servers, c.servers, c.witness)(), c.to)
		if u.Safe != (c.why == "") || !strings.Contains(strings.Join(u.Why, "\n"), c.why) {
			t.Errorf("%+v: safe = %t, because %q", c, u.Safe, u.Why)
		}
	}
}

func TestUpgradeCheck_OffersRollingRestartAfterTheWitness(t *testing.T) {
	for witness, want := range map[string]bool{"old": false, version.Version: true} {
		text := renderUpgrade(checkUpgrade(running(1, "old", "old", witness)(), version.Version))
		if strings.Contains(text, "shimctl maintenance restart") != want {
			t.Errorf("with the witness at %s, want offered = %v:\n%s", witness, want, text)
		}
	}
}

func TestUpgradeFinish_WarnsAndConfirms(t *testing.T) {
	for name, tc := range map[string]struct {
		st     *proto.StatusResponse
		stdin  string
		refuse string
		code   int
		says   []string
		raised bool
	}{
		"typed": {running(1, "new", "new", "new")(), "finish upgrade\n", "", exitcode.OK,
			[]string{"AFTER THIS, MEMBERS CAN'T BE DOWNGRADED",
				"The upgrade is finished: the cluster record is at level 2"}, true},
		"not typed": {running(1, "new", "new", "new")(), "yes\n", "", exitcode.Failed,
			[]string{"AFTER THIS, MEMBERS CAN'T BE DOWNGRADED", "stderr: nothing has changed"}, false},
		"finished before": {running(2, "new", "new", "new")(), "", "", exitcode.OK, []string{"already finished"}, false},
		"the witness left": {running(1, "new", "new", "old")(), "finish upgrade\n", "", exitcode.Unsafe,
			[]string{"stderr: w runs an older version"}, false},
		"an old node": {Paired(), "finish upgrade\n", "", exitcode.Unsafe,
			[]string{"stderr: nothing has changed: a runs an older version"}, false},
		"refused": {running(1, "new", "new", "new")(), "finish upgrade\n", "w does not answer",
			exitcode.Unsafe, []string{"stderr: the level was not raised to 2: w does not answer"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			var asked []*proto.RaiseLevelRequest
			c := &FakeNode{OnStatus: Always(tc.st), OnRaiseLevel: func(q *proto.RaiseLevelRequest) *proto.RaiseLevelResponse {
				asked = append(asked, q)
				return &proto.RaiseLevelResponse{Done: tc.refuse == "", Reason: tc.refuse}
			}}
			shimctl.Invoke(t, []string{Serve(t, c)}, tc.stdin, "upgrade-finish").Expect(t, tc.code, tc.says...)
			if tc.raised != (len(asked) == 1) || tc.raised && (asked[0].Level != 2 || asked[0].Operator == "") {
				t.Errorf("asked for %v", asked)
			}
		})
	}
}

func TestVersion_ShowsMembersAndLevel(t *testing.T) {
	s := []string{Serve(t, &FakeNode{OnStatus: Always(running(1, "v2", "v2", "v2")())})}
	shimctl.Invoke(t, s, "", "version").Expect(t, exitcode.OK, "shimctl  "+version.Version, "\na        v2",
		"\nb        v2", "\nw        v2",
		"The cluster record is at level 1. All members support level 2: see shimctl upgrade-finish.")
	s = []string{Serve(t, &FakeNode{OnStatus: Always(Variant(running(1, "v2", "v2", "old"),
		func(st *proto.StatusResponse) { st.Nodes[2].Version = "" }))})}
	shimctl.Invoke(t, s, "", "version").Expect(t, exitcode.OK, "\nw        -", "is at level 1.\n")
}

func TestStatus_AdvisesOnOutdatedMember(t *testing.T) {
	st := Variant(running(2, "v2", "v2", "old"), func(st *proto.StatusResponse) {
		st.Armed, st.NotArmed = false, []string{"w runs an older version"}
		st.Nodes[2].Reachable = false
	})
	shimctl.Invoke(t, []string{Serve(t, &FakeNode{OnStatus: Always(st)})}, "", "status", "--wide").Expect(t,
		exitcode.NotArmed,
		"do:   install the other members' version on w", "timeline 4, level 2,")
}

func TestVersion_WorksWithoutNode(t *testing.T) {
	shimctl.Invoke(t, []string{DeadSocket(t)}, "", "version").Expect(t, exitcode.OK, "shimctl  "+version.Version,
		"stderr: connection refused")
	r := shimctl.Invoke(t, []string{Serve(t, &FakeNode{OnStatus: Always(Paired())})}, "", "version")
	r.Expect(t, exitcode.OK, "\na        v0.1", "\nb        v0.1", "\nw        -")
}
