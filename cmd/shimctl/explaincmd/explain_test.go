package explaincmd

import (
	"encoding/json"
	"strings"
	"testing"

	"kineshim/cmd/shimctl/internal/client"
	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/deploy"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/testkit/testenv"
)

var shimctl = ShimctlWith(NewExplain)

const installed health.Manual = "/usr/share/doc/kineshim"

func TestExplain_Text(t *testing.T) {
	var out strings.Builder
	if err := explain(&out, installed, []string{"part_left_out", "disk", "test"}, command.Table); err != nil {
		t.Fatal(err)
	}
	CompareFile(t, "testdata/explain.txt", out.String())
}

func TestExplain_EveryNameWithoutDaemonOrCredentials(t *testing.T) {
	t.Setenv(client.CredentialsEnv, "/missing.json")
	dead := []string{DeadSocket(t)}

	list := shimctl.Invoke(t, dead, "", "explain")
	for _, name := range newCatalog("").names() {
		list.Expect(t, exitcode.OK, "\n  "+name+" ")
		shimctl.Invoke(t, dead, "", "explain", name).Expect(t, exitcode.OK, name+" (", "meaning: ", "fix: ")
		shimctl.Invoke(t, nil, "", "__complete", "explain", name[:2]).Expect(t, exitcode.OK, name+"\n")
	}
}

func TestExplain_SuggestsEveryName(t *testing.T) {
	testenv.Slow(t, "runs shimctl five times for each name")
	for _, name := range newCatalog("").names() {
		for _, typed := range [][]string{
			{strings.ToUpper(name)},
			{strings.ReplaceAll(name, "_", "-") + "-"},
			strings.Split(strings.ToUpper(name), "_"),
			{name[:1] + name[2:]},
			{"code: " + name + " (node1)"},
		} {
			r := shimctl.Invoke(t, nil, "", append([]string{"explain"}, typed...)...)
			r.Expect(t, exitcode.Usage, "stderr: shimctl explain "+name+"\n")
		}
	}
}

func TestExplain_UnknownName(t *testing.T) {
	for _, name := range []string{"zebra", "", "_"} {
		r := shimctl.Invoke(t, nil, "", "explain", "disk", name)
		r.Expect(t, exitcode.Usage, "stderr: To list what it knows: shimctl explain")
		if r.Stdout != "" {
			t.Errorf("explain %q printed %q", name, r.Stdout)
		}
	}
}

func TestExplain_NameOfCodeAndKindShowsBoth(t *testing.T) {
	all := newCatalog(installed)
	all.Codes = append(all.Codes, codeEntry{Code: "disk"})

	found, err := all.find([]string{"disk"})
	if err != nil || len(found.Codes) != 1 || len(found.Alarms) != 1 {
		t.Errorf("find() = %+v, %v; want a code and a kind", found, err)
	}
}

func TestExplain_JSON(t *testing.T) {
	r := shimctl.Invoke(t, nil, "", "explain", "failed_over", "-o", "json")
	r.Expect(t, exitcode.OK, `"kind": "failed_over"`)
	if strings.Contains(r.Stdout, "null") {
		t.Errorf("jq can't iterate over null: %s", r.Stdout)
	}

	var all catalog
	err := json.Unmarshal([]byte(shimctl.Invoke(t, nil, "", "explain", "-o", "json").Stdout), &all)
	if err != nil || len(all.Codes) != len(healthcode.All()) {
		t.Errorf("got %d codes, %v; want %d", len(all.Codes), err, len(healthcode.All()))
	}
}

func TestExplain_CodeOfDoctor(t *testing.T) {
	shimctl.Invoke(t, nil, "", "explain", "disk_slow").
		Expect(t, exitcode.OK, "only doctor reports it", "run on a server: sudo shimctl doctor\n")
}

func TestExplain_SaysThatManualIsMissing(t *testing.T) {
	shimctl.Invoke(t, nil, "", "explain", "cluster_split").
		Expect(t, exitcode.OK, " docs/recover/split.md\n", "the manual isn't installed here")
}

func TestPrinter_KeepsCommandsOnOneLine(t *testing.T) {
	all := newCatalog(installed)
	for columns := 40; columns <= 120; columns += 10 {
		p := newPrinter(all, installed, columns)
		p.entries(all)

		for line := range strings.Lines(p.output()) {
			if strings.Count(line, "`")%2 != 0 {
				t.Errorf("with %d columns, a command is broken: %s", columns, line)
			}
		}
	}
}

func TestExplain_TermsAndAlerts(t *testing.T) {
	for typed, want := range map[string]string{
		"solo":         "only the primary is known to be in sync",
		"in sync":      "has every acknowledged write",
		"exclusive":    "docs/set-up/workloads.md#exclusive-pods",
		"armed":        "docs/understand/how-it-works.md#armed",
		"KineshimDown": "KineshimDown (Prometheus alert)",
	} {
		shimctl.Invoke(t, nil, "", append([]string{"explain"}, strings.Fields(typed)...)...).Expect(t, exitcode.OK, want)
	}
	shimctl.Invoke(t, nil, "", "explain", "kineshimdown").Expect(t, exitcode.Usage, "stderr: explain KineshimDown\n")
}

func TestCatalog_HasEveryAlertAsPlainText(t *testing.T) {
	all := newCatalog("").Alerts
	if want := strings.Count(string(deploy.Alerts), "- alert: "); len(all) != want {
		t.Errorf("got %d alerts, want %d", len(all), want)
	}
	for _, e := range all {
		if e.Meaning == "" || e.Remedy == "" || strings.Contains(e.Meaning+e.Remedy, "{{") {
			t.Errorf("%s: got %+v, want a meaning and a remedy without templates", e.Name, e.Explanation)
		}
	}
}
