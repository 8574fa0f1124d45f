package lab

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
)

// shimctl runs shimctl on the node's host with the given input, and adds its output to the report.
// The output must contain the words.
func (t *Trial) shimctl(node, input string, args []string, words ...string) error {
	t.Logf("on %s: shimctl %s (typed: %q)", node, strings.Join(args, " "), input)
	out, err := t.Net.Run(node, input+"\n", t.options.Binaries.Shimctl,
		append([]string{"--socket", t.SocketPath(node)}, args...)...)
	for line := range strings.Lines(out) {
		if line = strings.TrimSpace(line); line != "" {
			t.Logf("  shimctl: %s", line)
		}
	}
	if why := lacks(out, words); err == nil && why != "" {
		err = errors.New("shimctl's output: " + why)
	}
	return err
}

// refused checks that the command fails without the required confirmation or flag.
func (t *Trial) refused(node, input string, args ...string) {
	if err := t.shimctl(node, input, args); err == nil {
		t.Fatalf("shimctl %s succeeded, want a refusal", strings.Join(args, " "))
	}
}

// switchOver makes the standby the primary, with shimctl.
func (t *Trial) switchOver() {
	to := cluster.Other(t.AnyServes())
	ctx, cancel := context.WithTimeout(t.ctx, serveWithin)
	defer cancel()
	t.Do("an operator switches over to "+to, func() error { return t.Switchover(ctx, to) })
	t.Serves(to)
}

// switchTo makes the node the primary of an armed cluster, unless it already is.
func (t *Trial) switchTo(node string) {
	if t.AnyServes() != node {
		t.switchOver()
		t.Armed()
	}
}

// Replace re-enrolls a node with shimctl, and starts it.
func (t *Trial) Replace(node string) {
	file := filepath.Join(t.Net.Dir(), node+"-enrolment.json")
	args := []string{"node", "replace", node, "--out", file}
	if node == cluster.Witness {
		args = []string{"witness", "replace", "--out", file}
	}
	t.Until(node+" is re-enrolled", serveWithin, func(ctx context.Context) string {
		p := t.Primary(ctx)
		if p == "" {
			return "there is no primary"
		}
		if err := t.shimctl(p, "", args); err != nil {
			return err.Error()
		}
		return ""
	})
	t.Do(node+" joins with the new identity", func() error {
		return errors.Join(t.KillNode(node), t.Join(t.ctx, node, file), os.Remove(file))
	})
	t.Start(node)
}

// force promotes the node with shimctl, which must refuse without the confirmation. The operator
// must first be shown the given words. force returns the preview.
func (t *Trial) force(node string, shown ...string) *proto.PreviewForceResponse {
	control, err := t.Control(node)
	t.Must(err)
	var preview *proto.PreviewForceResponse
	t.Until("a promotion by force is possible", serveWithin, func(ctx context.Context) string {
		if preview, err = control.PreviewForce(ctx, &proto.PreviewForceRequest{Node: node}); err != nil {
			return err.Error()
		}
		return preview.GetReason()
	})
	t.Logf("preview: loss known %v, %d bytes, %d ms", preview.GetLossKnown(), preview.GetLossBytes(), preview.GetLossMs())
	t.refused(node, "yes", "promote", node, "--force")
	t.Must(t.shimctl(node, "promote "+node, []string{"promote", node, "--force"}, shown...))
	return preview
}

// serveAlone makes the node serve alone with shimctl, once that is possible. The command must first
// show the given words. It must refuse without the confirmation, and without --force if that is
// needed.
func (t *Trial) serveAlone(node string, force bool, shown ...string) {
	command := []string{"serve", "--alone"}
	t.Until(node+" may serve alone", serveWithin, func(context.Context) string {
		if err := t.shimctl(node, "", []string{"serve", "--alone", "--dry-run"}, shown...); err != nil {
			return err.Error()
		}
		return ""
	})
	if force {
		t.refused(node, "serve alone", command...)
		command = append(command, "--force")
	}
	t.refused(node, "yes", command...)
	if p := t.Primary(t.ctx); p != "" {
		t.Fatalf("%s serves without the operator's confirmation", p)
	}
	t.Load.Jumped.Store(true)
	t.Must(t.shimctl(node, "serve alone", command))
	t.Serves(node)
	t.OnlyHasVIPs(node)
}

// fenced checks the members that were given up. They have a majority among themselves, but must
// serve nothing when they return, and rejoin once they are re-enrolled.
func (t *Trial) fenced(alone string) {
	old := cluster.Other(alone)
	t.PowerOn(t.W, old)
	t.reports(old, cluster.Failing(healthcode.MemberExcluded, old))
	t.says(old, old, "abandoned this voter") // no code names the cause
	t.OnlyServes(alone, severalLeases)
	t.logs(t.W, "this voter is void")
	if st := t.state(old); st.GetVoid() == "" || st.GetGateOpen() || st.GetRole() == "primary" {
		t.Failf("%s was given up, and is %s: %q", old, st.GetRole(), st.GetVoid())
	}
	t.Replace(t.W)
	t.Replace(old)
	t.Armed()
	t.OnlyServes(alone, aWhile)
}
