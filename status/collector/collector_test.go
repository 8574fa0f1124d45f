package collector_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/collector"
	"kineshim/status/healthtest"
	"kineshim/status/words"
)

var began = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// cluster returns a, b and w. b and w have answered, unless their report is nil.
func cluster(b, w health.Report) []collector.Member {
	return []collector.Member{
		{Name: "a", Server: true, Primary: true}, {Name: "b", Server: true, Answered: b != nil, Report: b},
		{Name: "w", Answered: w != nil, Report: w},
	}
}

func healthyExcept(conditions ...health.Condition) health.Report {
	return append(conditions, healthtest.Passed("a", "b", "w")...)
}

func TestCollect_SilenceIsNotHealthy(t *testing.T) {
	r := (&collector.Collector{Self: "a"}).Collect(began, nil, cluster(nil, nil))
	known := r.Where(func(c health.Condition) bool {
		return c.Status != health.Unknown && c.Code != healthcode.CheckUnknown
	})
	if r.Healthy() || r.Serving() || r.Armed() || len(known) > 0 {
		t.Errorf("%+v", known)
	}
	if r := (&collector.Collector{Self: "a"}).Collect(began, healthyExcept(), cluster(nil, nil)); !r.Healthy() {
		t.Errorf("all checks have passed: %q, %q", r.Problems().Keys(), words.Doubts(r))
	}
}

func TestCollect_LeftOutPartExplainsOnlyItsUnknownChecks(t *testing.T) {
	leftOut := health.Fail(healthcode.PartLeftOut, "b", nil).Say("crashed")
	leftOut = leftOut.Add(healthcode.Suspends, healthcode.PortBlocked, healthcode.BackupBehind)
	own := healthyExcept(leftOut, health.Unsure(healthcode.PortBlocked, "a", nil),
		health.Unsure(healthcode.PortBlocked, "b", nil),
		health.Fail(healthcode.BackupBehind, "", nil).Say("behind"), health.Unsure(healthcode.PackageMissing, "b", nil))

	r := (&collector.Collector{Self: "a"}).Collect(began, own, cluster(nil, nil))
	got, want := r.Where(health.Condition.IsDoubtful).Keys(), []string{"package_missing (b)"}
	if !slices.Equal(got, want) {
		t.Errorf("doubtful: %q; want %q", got, want)
	}
	if got, want := r.Problems().Keys(), []string{"backup_behind", "part_left_out (b)"}; !slices.Equal(got, want) {
		t.Errorf("problems: %q; want %q", got, want)
	}
}

func TestCollect_LastingUnknown(t *testing.T) {
	unknown := health.Unsure(healthcode.CertificateExpiring, "b", nil)
	for name, c := range map[string]struct {
		own  health.Report
		b    health.Report
		want bool
	}{
		"b doesn't answer": {healthyExcept(unknown), nil, true},
		"b doesn't know": {healthyExcept(unknown),
			health.Report{{Code: healthcode.CertificateExpiring, Subject: "b", Impact: health.Attention}}, true},
		"b knows": {healthyExcept(unknown), health.Report{health.Pass(healthcode.CertificateExpiring, "b")},
			false},
		"b is an older release":   {healthyExcept(unknown), health.Report{}, false},
		"b is known to be down":   {healthyExcept(unknown, healthtest.Unreachable("b", true)), nil, false},
		"the witness is down too": {healthyExcept(unknown, healthtest.Unreachable("w", false)), nil, true},
	} {
		collector := collector.Collector{Self: "a"}
		early := collector.Collect(began, c.own, cluster(c.b, nil)).Get(healthcode.CheckUnknown, "")
		late := collector.Collect(began.Add(time.Hour), c.own, cluster(c.b, nil)).Get(healthcode.CheckUnknown, "")
		if early.Fails() || late.Fails() != c.want {
			t.Errorf("%s: %s, and then %s", name, early.Status, late.Status)
		}
	}
}

func TestCollect_ReturningMemberGetsTimeToReport(t *testing.T) {
	collector, unknown := collector.Collector{Self: "a"}, health.Unsure(healthcode.CertificateExpiring, "b", nil)
	collector.Collect(began, healthyExcept(unknown, healthtest.Unreachable("b", true)), cluster(nil, nil))
	if r := collector.Collect(began.Add(time.Hour), healthyExcept(unknown), cluster(nil, nil)); r.Worst() != "" {
		t.Error(r.Warnings())
	}
}

func TestCollect_ShortGapsInReportsDoNotAddUp(t *testing.T) {
	collector := collector.Collector{Self: "a"}
	own := healthyExcept(health.Unsure(healthcode.CertificateExpiring, "b", nil))
	collector.Collect(began, own, cluster(nil, nil))
	collector.Collect(began.Add(time.Second), own,
		cluster(health.Report{health.Pass(healthcode.CertificateExpiring, "b")}, nil))

	if got := collector.Collect(began.Add(time.Hour), own, cluster(nil, nil)).Warnings(); got != nil {
		t.Errorf("warnings at the start of the second gap = %q, want none", got)
	}
}

func TestCollect_AdviceToWaitExpires(t *testing.T) {
	collector := collector.Collector{Self: "a"}
	advice := func(after time.Duration, progress string) string {
		r := collector.Collect(began.Add(after), healthyExcept(
			healthtest.Failover(false).Wait("general advice", "general advice", ""),
			health.Fail(healthcode.PostgresNotReady, "b", nil).Say("b is cloning.").Wait("wait", "stuck", progress)),
			cluster(nil, nil))
		c := r.Get(health.FailoverNotArmed, "")
		if !strings.HasSuffix(words.Headline(r), "Cause: b is cloning.") || c.Waiting != (c.Remedy[0] == "wait") {
			t.Errorf("%s %+v", words.Headline(r), c)
		}
		return strings.Join(r.Do(), "; ")
	}
	for _, step := range []struct {
		after          time.Duration
		progress, want string
	}{
		{0, "1", "wait"}, {10 * time.Minute, "2", "wait"}, {11 * time.Minute, "2", "wait"}, {13 * time.Minute, "2", "stuck"},
		{14 * time.Minute, "3", "wait"}, {2 * time.Hour, "4", "stuck"},
	} {
		if got := advice(step.after, step.progress); got != step.want {
			t.Errorf("after %v: %q, want %q", step.after, got, step.want)
		}
	}
}

func TestCollect_WitnessSpeaksOnlyForItself(t *testing.T) {
	forged, err := health.Decode(health.Report{
		{Code: health.DatastoreUnavailable, Status: health.OK},
		{Code: healthcode.DiskTrouble, Subject: "b", Status: health.Failing},
		{Code: "later_check", Subject: "w", Status: health.Failing, Impact: health.Unavailable, Summary: "one\n\x1b[2Jtwo"},
	}.Encode(""))
	r := (&collector.Collector{Self: "a"}).Collect(began, nil, cluster(nil, forged))
	if p := r.Problems(); err != nil || r.Serving() || len(p) != 1 || p[0].Impact != health.Attention ||
		p[0].Summary != "one  [2Jtwo" {
		t.Errorf("%+v, %v", p, err)
	}
}

func TestEncode_PassesOnNothingFromOthers(t *testing.T) {
	r := (&collector.Collector{Self: "a"}).Collect(began, nil, cluster(health.Report{healthtest.FullDisk("b")}, nil))
	sent, err := health.Decode(r.Encode("a"))
	if !r.Get(healthcode.DiskTrouble, "b").Fails() || sent.Get(healthcode.DiskTrouble, "b").Status != health.Unknown ||
		err != nil {
		t.Errorf("has %+v, sends %+v, %v", r.Problems(), sent.Problems(), err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(healthtest.Report(healthcode.Checks[0])[:3].Encode("a"))
	f.Fuzz(func(t *testing.T, b []byte) {
		theirs, _ := health.Decode(b) // an invalid one is nil
		r := (&collector.Collector{Self: "a"}).Collect(began, nil, cluster(theirs, theirs))
		lines := slices.Concat([]string{words.Headline(r)}, r.Why(), r.Do(), r.Warnings(), words.Doubts(r))
		if text := strings.Join(lines, ""); strings.ContainsAny(text, "\n\x1b") {
			t.Errorf("%q", text)
		}
	})
}

func TestCollect_KeepsFallbacksMarked(t *testing.T) {
	col := collector.Collector{Self: "a"}
	own := healthyExcept(healthtest.Failover(false),
		health.Fail(healthcode.PostgresNotReady, "b", nil).Wait("wait", "stuck", "").OrElse("manual", "stuck", "dmesg"),
		health.Unsure(healthcode.DiskTrouble, "w", nil))
	ofOldRelease := health.Report{health.Fail(healthcode.DiskTrouble, "w", nil).Do(words.NarrowDown, "dmesg")}

	col.Collect(began, own, cluster(nil, ofOldRelease))
	c := col.Collect(began.Add(time.Hour), own, cluster(nil, ofOldRelease)).Get(health.FailoverNotArmed, "")

	steps, fallbacks := []string{"dmesg", "stuck"}, []string{"manual", words.NarrowDown}
	if !slices.Equal(c.Steps(), steps) || !slices.Equal(c.Fallbacks, fallbacks) {
		t.Errorf("steps %q, fallbacks %q; want %q, %q", c.Steps(), c.Fallbacks, steps, fallbacks)
	}
}
