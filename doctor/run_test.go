package doctor

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/doctor/doctortest"
	"kineshim/doctor/finding"
	"kineshim/doctor/probe"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/postgres/pgexec"
	"kineshim/proto"
	"kineshim/status/checks"
)

type fakeSystemd map[string]probe.Unit

func (s fakeSystemd) Show(_ context.Context, name string) (map[string]string, error) {
	return s[name], nil
}

// fakeProbes describes a healthy machine that runs kineshim but can't reach the other members.
func fakeProbes(n *node) Probes {
	return Probes{
		Files: owned(n.cfg.DataDir), Users: fakeUsers{kineshim}, Systemd: fakeSystemd{ourUnit: installedUnit()},
		Network: deaf{}, Clock: fakeClock{yes: true},
		Disk:     fakeDisk{took: syncs(100, 0, 0), space: probe.Space{State: state(10240, 20480)}},
		Postgres: fakePostgres{found: pgexec.Programs{Major: 16}}, Host: fakeHost{}, Ports: fakePorts{},
		Claimants: claimants{"192.168.1.10": {Own: true}}.find,
		StatusOf:  func(context.Context, string) (*proto.StatusResponse, error) { return runningStatus(), nil },
		Root:      n.cfg.DataDir, Version: "v1", Now: func() time.Time { return noon },
	}
}

func TestRun_ReportsChecksInFixedOrder(t *testing.T) {
	n := newNode(t, "vips: [{address: 192.168.1.50}]")
	r := Run(t.Context(), n.path, fakeProbes(n))
	var order []string
	for _, f := range r.Findings {
		order = append(order, f.Get(finding.Check))
	}
	want := []string{configCheck, enrollmentCheck, portsCheck, clocksCheck, conflictsCheck, diskCheck, postgresCheck,
		vipCheck, bindCheck, systemdCheck, backupCheck, daemonCheck}
	if got := slices.Compact(order); !slices.Equal(got, want) {
		t.Errorf("order of the checks: %v, want %v", got, want)
	}
	if r.Node != "a" || r.Other != "b" || r.Cluster != "" || !r.Failed() {
		t.Errorf("%+v", r)
	}
}

func TestRun_ChecksLonghorn(t *testing.T) {
	n := newNode(t)
	p := fakeProbes(n)
	if err := os.MkdirAll(filepath.Join(p.Root, "var/lib/longhorn/engine-binaries"), 0o755); err != nil {
		t.Fatal(err)
	}

	all := Run(t.Context(), n.path, p).Findings
	found := slices.DeleteFunc(all, func(f health.Condition) bool { return f.Get(finding.Check) != "Longhorn" })
	doctortest.Expect(t, found, "warn can't check Longhorn")
}

func TestRun_StopsWithoutConfiguration(t *testing.T) {
	r := Run(t.Context(), filepath.Join(t.TempDir(), "none.yaml"), Probes{})
	doctortest.Expect(t, r.Findings, "FAIL there is no", "warn nothing else was checked // fix it first")
	if !r.Failed() {
		t.Error("not failed")
	}
}

// A file system that hangs must not keep the other checks' results from being shown.
func TestRun_AbandonsHungCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), checkTimeout)
		defer cancel()
		hang := make(chan struct{})
		defer close(hang)
		began := time.Now()
		all := runAll(ctx, []check{
			{"quick", func(context.Context) health.Report { return health.Report{{Status: health.OK, Summary: "quick"}} }},
			{"hanging", func(context.Context) health.Report { <-hang; return nil }},
			{"slow", func(ctx context.Context) health.Report {
				<-ctx.Done()
				return health.Report{{Status: health.OK, Summary: "slow"}}
			}},
			{bindCheck, func(context.Context) health.Report { <-hang; return nil }},
		})
		doctortest.Expect(t, slices.Concat(all...), "ok quick", "FAIL a system call is hung // dmesg", "ok slow",
			"warn the machine is busy // uptime")
		if took := time.Since(began); took > 15*time.Second-askTimeout {
			t.Errorf("took %v", took)
		}
	})
}

func TestRun_InitialQueriesTimeOut(t *testing.T) {
	n := newNode(t)
	p := fakeProbes(n)
	p.StatusOf = func(ctx context.Context, _ string) (*proto.StatusResponse, error) {
		if left, ok := ctx.Deadline(); !ok || time.Until(left) > askTimeout {
			t.Error("the status request has no timeout")
		}
		return nil, ErrNotRunning
	}
	r := Run(t.Context(), n.path, p)
	if got := r.Findings[len(r.Findings)-1]; finding.LevelOf(got) != finding.Fail ||
		!strings.Contains(finding.Text(got), "kineshim's unit is running") {
		t.Errorf("of a unit that runs and a kineshim that does not answer: %+v", got)
	}
	if total := askTimeout + checkTimeout + hungCheckGrace; total > 15*time.Second {
		t.Errorf("%v in all", total)
	}
}

func TestRun_ShowsASubmittedProblemOnceForEachServer(t *testing.T) {
	for state, want := range map[string][]string{
		"disabled": {systemdCheck, daemonCheck},
		"enabled":  {daemonCheck, daemonCheck}, // the status still has it
	} {
		n := newNode(t)
		p := fakeProbes(n)
		p.Systemd.(fakeSystemd)[ourUnit]["UnitFileState"] = state
		st := runningStatus()
		checks.Publish(st, health.Report{
			health.Fail(healthcode.UnitDisabled, "a", nil).Say("Disabled."),
			health.Fail(healthcode.UnitDisabled, "b", nil).Say("Disabled."),
		})
		p.StatusOf = func(context.Context, string) (*proto.StatusResponse, error) { return st, nil }
		var got []string
		for _, f := range Run(t.Context(), n.path, p).Findings {
			if f.Code == healthcode.UnitDisabled {
				got = append(got, f.Get(finding.Check))
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: shown under %q, want %q", state, got, want)
		}
	}
}
