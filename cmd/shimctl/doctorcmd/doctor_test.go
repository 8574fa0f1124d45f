package doctorcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/hostreport"
)

var shimctl = ShimctlWith(NewDoctor)

// sickly returns a report with findings of every level.
func sickly() finding.Report {
	f := finding.Group{Check: "configuration"}
	f.OK("/etc/kineshim/kineshim.yaml is valid, and readable by the service user kineshim but not by others (mode 0640)")

	f.Check = "ports"
	f.OK("b is reachable at 192.168.1.11:2384 (Raft), as b-1a2b3c4d of cluster c-7f3a")
	f.Fail(healthcode.MemberUnreachable,
		"a firewall on either machine or between them drops the packets: on w, open TCP 2384 for a\n"+
			"  ufw allow proto tcp from 192.168.1.10 to any port 2384\n"+
			"or w is powered off, or has a different address: ping 192.168.1.12",
		"w at 192.168.1.12:2384 (Raft): timeout after 2s")

	f.Check = "virtual addresses"
	f.OK("192.168.1.50 would be on eth0, and no other host uses it")

	f.Check = "pod network"
	f.Skip("pod traffic between the servers was NOT TESTED")

	f.Check = "kineshim"
	f.Warn(health.FailoverNotArmed, "shimctl status shows what to do",
		"a is the primary. Automatic failover is NOT ARMED: if a fails, the datastore becomes unavailable.\n"+
			"the witness is unreachable")
	return finding.Report{Node: "a", Cluster: "c-7f3a", Other: "b", Findings: f.All}
}

func TestDoctor_RendersReport(t *testing.T) {
	for path, wide := range map[string]bool{"testdata/doctor.txt": false, "testdata/doctor-wide.txt": true} {
		want, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(string(want), renderReport(sickly(), wide)); d != "" {
			t.Errorf("%s: %s", path, d)
		}
	}
}

func TestDoctor_LeadsToExplain(t *testing.T) {
	r := sickly()
	codes := []health.Code{healthcode.UnitDisabled, "of_a_newer_release", healthcode.DiskSlow, healthcode.UnitDisabled}
	for _, code := range codes {
		r.Findings = append(r.Findings, health.Fail(code, "", nil))
	}

	want := ": shimctl explain disk_slow failover_not_armed member_unreachable unit_disabled\n"
	if got := renderReport(r, false); !strings.Contains(got, want) {
		t.Errorf("no %q in:\n%s", want, got)
	}
}

func TestDoctor_ExitCode(t *testing.T) {
	well := sickly()
	well.Findings = well.Findings[5:]
	for _, format := range []command.Format{command.Table, command.JSON} {
		var out bytes.Buffer
		if err := ShowReport(&out, well, Display{Format: format}); err != nil {
			t.Errorf("%s: with a warning only: %v", format, err)
		}
		err, ok := ShowReport(&out, sickly(), Display{Format: format}).(*exitcode.Error)
		if !ok || err.Code != exitcode.Failed || err.Err != nil {
			t.Errorf("%s: with a failure: %v", format, err)
		}
	}
}

func TestDoctor_JSON(t *testing.T) {
	var out bytes.Buffer
	_ = ShowReport(&out, sickly(), Display{Format: command.JSON}) // its exit code is tested above
	var got struct {
		Node, Cluster, Other string
		Failed               bool
		Findings             []struct {
			Check, Level, Found, Code string
			Do                        []string
			Skipped                   bool
		}
	}
	if err := json.Unmarshal(out.Bytes(), &got); err != nil {
		t.Fatal(err)
	}
	if got.Node != "a" || !got.Failed || len(got.Findings) != 6 || got.Findings[2].Level != "fail" ||
		got.Findings[0].Level != "ok" || len(got.Findings[2].Do) != 3 || got.Findings[2].Code != "member_unreachable" {
		t.Fatalf("%s", out.Bytes())
	}
	if untested := got.Findings[4]; untested.Level != "ok" || !untested.Skipped {
		t.Errorf("a skipped check is %+v, want the level ok and skipped", untested)
	}
}

func TestDoctor_RequiresConfiguration(t *testing.T) {
	path := filepath.Join(t.TempDir(), "none.yaml")
	shimctl.Invoke(t, nil, "", "doctor", "--config", path).Expect(t, exitcode.Failed,
		"FAIL  configuration  there is no "+path,
		"do: kineshim init and kineshim join create it", "code: config_invalid")
	shimctl.Invoke(t, nil, "", "doctor", "now").Expect(t, exitcode.Usage, "stderr: now")
}

func writeConfig(t *testing.T, dir, more string) (path string) {
	path = filepath.Join(dir, "kineshim.yaml")
	if err := os.WriteFile(path, []byte(`node: a
data_dir: `+dir+`
members:
  a: {raft: 127.0.0.1:1, peer: 127.0.0.1:2, postgres: 127.0.0.1:3}
  b: {raft: 127.0.0.1:4, peer: 127.0.0.1:5, postgres: 127.0.0.1:6}
  w: {raft: 127.0.0.1:7}
`+more), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// enabledUnits is a systemd whose units are all enabled, but stopped.
type enabledUnits struct{}

func (enabledUnits) Show(context.Context, string) (map[string]string, error) {
	return map[string]string{"LoadState": "loaded", "UnitFileState": "enabled", "ActiveState": "inactive"}, nil
}

// The daemon calls a server unhealthy if the unit leaves out one of its checks.
func TestSubmit_CoversAllChecksOfUnit(t *testing.T) {
	dir := t.TempDir()
	store := hostreport.Open("a", dir)
	running := Serve(t, &FakeNode{OnStatus: Always(Paired())}, new(FakeDatastore).Register,
		func(g *grpc.Server) { proto.RegisterHostChecksControlServer(g, store) })

	for _, socket := range []string{DeadSocket(t), running} {
		a := command.NewApp(nil, io.Discard, io.Discard)
		a.Timeout = time.Minute
		probes, done := localProbes(a)
		defer done()
		probes.Root = dir
		probes.Systemd = enabledUnits{}

		if err := runJobs(t.Context(), a, writeConfig(t, dir, "control_socket: "+socket), probes); err != nil {
			t.Errorf("runJobs() with %s = %v, want nil", socket, err)
		}
	}

	for _, c := range store.Conditions() {
		if healthcode.Lookup(c.Code).Unit == healthcode.ChecksUnit && c.Status != health.OK {
			t.Errorf("got %+v, want a pass", c)
		}
	}
}

// Runs the whole command on this machine, which has no cluster but a kineshim that responds.
func TestDoctor_QueriesRunningNode(t *testing.T) {
	dir := t.TempDir()
	path := writeConfig(t, dir, "")
	s := Serve(t, &FakeNode{OnStatus: Always(Variant(Paired, func(st *proto.StatusResponse) { st.Version = "v0.0" }))})
	shimctl.Invoke(t, []string{s}, "", "doctor", "--wide", "--config", path).Expect(t, exitcode.Failed,
		"this node isn't in a cluster yet", "on the first data node, once, as root: kineshim init",
		"b at 127.0.0.1:4 (Raft)", "fdatasync of 8 KiB", "kineshim v0.0 is running here, but ", "Run it on b, too")
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
		t.Errorf("it has changed something: %v, %v", left, err)
	}
	shimctl.Invoke(t, []string{DeadSocket(t)}, "", "doctor", "--wide", "--config", path).Expect(t, exitcode.Failed,
		"kineshim is not running")
}
