package unitstatus

import (
	"strings"
	"testing"
)

var (
	starting = entry{Message: "Starting kineshim.service...", ID: unitStarting, PID: "1"}
	exited   = entry{Message: "kineshim.service: Main process exited, status=9/KILL", ID: processExit, PID: "1"}
	failed   = entry{Message: "kineshim.service: Failed with result 'signal'.", ID: unitFailed, PID: "1"}
)

func logged(pid, message string) entry { return entry{Message: message, PID: pid} }

func TestJournal_LastFailure(t *testing.T) {
	for name, c := range map[string]struct {
		j    journal
		want string
	}{
		"an error of several lines, stored late": {journal{
			starting, logged("5", "kineshim: old"), failed,
			starting, logged("7", "level=INFO"), exited, logged("7", "kineshim: bad file"), logged("7", "line 3"),
			logged("8", "kineshim: clean-up failed"), failed,
			starting, logged("9", "level=INFO"),
		}, "bad file\nline 3"},
		"killed, and the clean-up fails": {
			journal{starting, logged("7", "level=INFO"), exited, logged("8", "kineshim: clean-up failed"), failed},
			"Main process exited, status=9/KILL\nFailed with result 'signal'."},
		"a panic":    {journal{logged("7", "panic: boom"), logged("7", "goroutine 1"), exited, failed}, "panic: boom"},
		"no program": {journal{starting, {Message: "Failed at step EXEC", ID: spawnFailed}, failed}, "Failed at step EXEC"},
		"no failure": {journal{starting, logged("7", "kineshim: warning: x")}, ""},
	} {
		if got := c.j.lastFailure("kineshim"); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestParseJournal_SkipsBinaryMessages(t *testing.T) {
	j := parseJournal([]byte(`{"MESSAGE":[255],"_PID":"7"}` + "\n" + `{"MESSAGE":"text","_PID":"7"}` + "\n"))
	if len(j) != 1 || j[0] != logged("7", "text") {
		t.Errorf("got %v", j)
	}
}

func TestService_Explain(t *testing.T) {
	s := Service{Name: "kineshim", Config: "/etc/k.yaml", Setup: "kineshim init"}
	crashed := journal{starting, logged("7", "kineshim: port in use"), exited, failed}
	for _, c := range []struct {
		unit    string
		j       journal
		want    string
		failing bool
	}{
		{"LoadState=not-found", nil, "", false},
		{"ActiveState=active NRestarts=3", crashed, "", false},
		{"LoadState=masked", nil, "systemctl unmask kineshim", false},
		{"LoadState=bad-setting LoadError=BadUnitSetting", nil, "can't be loaded:\n  BadUnitSetting", true},
		{"ActiveState=activating SubState=auto-restart", crashed, "restarting it:\n  port in use\nIts log", true},
		{"ActiveState=activating SubState=start NRestarts=2", crashed, "port in use", true},
		{"ActiveState=deactivating Result=exit-code", crashed, "port in use", true},
		{"ActiveState=failed Result=timeout", nil, "has failed:\n  timeout", true},
		{"ActiveState=activating SubState=start NRestarts=0 StatusText=DNS", crashed, "is starting:\n  DNS", false},
		{"ActiveState=deactivating Result=success", crashed, "is stopping", false},
		{"unconfigured=yes", nil, "/etc/k.yaml doesn't exist", false},
		{"ConditionResult=no ConditionTimestampMonotonic=5", journal{logged("1", "skipped")}, "met:\n  skipped", true},
		{"", journal{{JobResult: "dependency"}}, "a unit that it requires has failed", true},
		{"ConditionResult=no ConditionTimestampMonotonic=0", crashed, "is stopped\nTo start it", false},
	} {
		unit := map[string]string{"LoadState": "loaded", "ActiveState": "inactive"}
		for property := range strings.FieldsSeq(c.unit) {
			name, value, _ := strings.Cut(property, "=")
			unit[name] = value
		}
		got := s.explain(unit, unit["unconfigured"] == "", func() journal { return c.j })
		if !strings.Contains(got.Text, c.want) || (got.Text == "") != (c.want == "") || got.Failing != c.failing {
			t.Errorf("%s: got %+v, want %q", c.unit, got, c.want)
		}
	}
}
