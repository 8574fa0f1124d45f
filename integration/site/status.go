package site

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
)

// The waits in this file read JSON and condition codes, which stay the same when a message is
// reworded.

// statusCommand accepts the exit codes for "not armed" and "unavailable".
const statusCommand = "shimctl status -o json || [[ $? == [34] ]]"

// Status is part of the output of shimctl status.
type Status struct {
	Primary        string
	Armed, Serving bool
	Conditions     health.Report
}

// String leaves out the conditions that pass.
func (st Status) String() string {
	lines := []string{fmt.Sprintf("primary %q, armed %v, serving %v", st.Primary, st.Armed, st.Serving)}
	for _, c := range st.Conditions {
		if c.Status != health.OK {
			lines = append(lines, fmt.Sprintf("%s(%s) is %s: %s %q %q",
				c.Code, c.Subject, c.Status, c.Summary, c.Details, c.Remedy))
		}
	}
	return strings.Join(lines, "\n")
}

// Advises reports whether a failing condition names a command, with a cause or as its remedy.
func (st Status) Advises(command string) bool {
	return slices.ContainsFunc(st.Conditions, func(c health.Condition) bool {
		return c.Fails() && strings.Contains(strings.Join(slices.Concat(c.Details, c.Remedy), "\n"), command)
	})
}

// workloadsReport is part of the output of shimctl workloads.
type workloadsReport struct {
	Enabled bool
	// Servers have a Node once kineshim has found theirs in Kubernetes.
	Servers []struct{ Name, Node string }
}

// readJSON runs a command, and decodes its standard output.
func readJSON[T any](h *Host, command string) (result T, err error) {
	// Standard error is shown only after a failure.
	out, err := h.execute(`{ stderr=$({ `+command+`; } 2>&1 >&3); } 3>&1 || { echo "$stderr"; false; }`, "")
	if err == nil {
		err = json.Unmarshal([]byte(out), &result)
	}
	if err != nil {
		return result, fmt.Errorf("%s: %w\n%s", command, err, out)
	}
	return result, nil
}

// awaitJSON repeats a command until it succeeds, and ok accepts its output.
func awaitJSON[T any](h *Host, command, what string, ok func(T) bool) (result T) {
	h.site.t.Helper()
	h.site.await(h.Name+" reports that "+what, func() string {
		var err error
		if result, err = readJSON[T](h, command); err == nil && ok(result) {
			return ""
		}

		time.Sleep(retryEvery)
		if err != nil {
			return err.Error()
		}
		return fmt.Sprintf("%+v", result)
	})

	h.site.Logf("%s reports that %s", h.Name, what)
	return result
}

// AwaitStatus waits until ok accepts this server's status.
func (h *Host) AwaitStatus(what string, ok func(Status) bool) Status {
	h.site.t.Helper()
	return awaitJSON(h, statusCommand, what, ok)
}

// AwaitCondition waits until this server reports a condition with the given status.
func (h *Host) AwaitCondition(code health.Code, subject string, want health.Status) health.Condition {
	h.site.t.Helper()
	st := h.AwaitStatus(fmt.Sprintf("%s of %s is %s", code, subject, want), func(st Status) bool {
		return st.Conditions.Get(code, subject).Status == want
	})
	return st.Conditions.Get(code, subject)
}

// RequireArmed fails the test unless failover is armed now.
func (h *Host) RequireArmed() {
	h.site.t.Helper()
	st, err := readJSON[Status](h, statusCommand)
	h.site.must(err)
	if !st.Armed {
		h.site.t.Fatalf("%s reports that failover is not armed: %v", h.Name, st)
	}
}

// awaitForecasts waits until moving pods is enabled, and this server knows both servers' Nodes.
func (h *Host) awaitForecasts() {
	h.site.t.Helper()
	awaitJSON(h, "shimctl workloads -o json", "pods can move", func(w workloadsReport) bool {
		hasNode := map[string]bool{}
		for _, server := range w.Servers {
			hasNode[server.Name] = server.Node != ""
		}
		return w.Enabled && hasNode["node1"] && hasNode["node2"]
	})
}
