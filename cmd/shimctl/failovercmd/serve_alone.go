package failovercmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/backupcmd"
	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/bytesize"
	"kineshim/internal/record"
	"kineshim/proto"
)

// alonePhrase must be typed to confirm.
const alonePhrase = "serve alone"

// NewServe returns the command serve.
func NewServe(a *command.App) *cobra.Command {
	var alone, acceptLoss, force, dryRun bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "serve --alone | --accept-loss",
		Short: "disaster recovery: serve without the other members, or with damaged keys",
		Long: `serve --alone makes this server answer clients although it reaches neither the other server nor the
witness. Use it only if both are permanently lost, or if you have confirmed that they are powered
off: an isolated server can't know whether the others are down or still running without it.

It first shows what might be lost and which machines must be off, and changes nothing until you type
"serve alone". The other two members are excluded: if they reach this server again, they stop
participating until they are replaced (shimctl witness replace, shimctl node replace NAME).

Add --force if this server may lack acknowledged writes, or if another member has excluded it from
the cluster. In the latter case, the command shows which member did so, when, and why.

If the witness still works, use shimctl promote NODE --force instead.

serve --accept-loss is the last resort for a primary whose keys are damaged, if no intact copy is
available. It discards what can't be read and serves the rest, so keys may be missing or stale.
The other server's copy is then overwritten. It first shows what was found and the better choices,
and changes nothing until you type "accept loss". If the keys are intact, it discards nothing, and lets
a new scrub replace a finding that shimctl verify can't repeat, such as an older release's.`,
		Example: `  sudo shimctl serve --alone --dry-run                     show what would be lost
  sudo shimctl serve --alone
  echo serve alone | sudo shimctl serve --alone --force    from a script
  sudo shimctl serve --accept-loss --dry-run               show the damage and the choices`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 0 || !alone && !acceptLoss {
				return errors.New("serve takes no arguments, and needs --alone or --accept-loss")
			}
			return nil
		},
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			if acceptLoss {
				return serveDamaged(ctx, a, dryRun)
			}
			return serveAlone(ctx, a, force, dryRun, wait)
		}),
	}
	f := cmd.Flags()
	f.BoolVar(&alone, "alone", false, "confirm that this server should run without the others")
	f.BoolVar(&force, "force", false, "proceed even if this server may lack acknowledged writes")
	f.BoolVar(&dryRun, "dry-run", false, "only show what would be lost")
	f.DurationVar(&wait, "wait", client.DefaultPromoteWait, "timeout for the server to start serving")
	f.BoolVar(&acceptLoss, "accept-loss", false, "serve the keys that are still readable, although they are damaged")
	for _, other := range []string{"alone", "force", "wait"} {
		cmd.MarkFlagsMutuallyExclusive("accept-loss", other)
	}
	return cmd
}

// OnServeAlone makes the node that responds serve alone.
func serveAlone(ctx context.Context, a *command.App, force, dryRun bool, wait time.Duration) error {
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	ask, cancel := context.WithTimeout(ctx, a.Timeout+client.RecordGrace) // the node first probes the other members
	preview, err := n.Control.PreviewAlone(ask, &proto.PreviewAloneRequest{})
	cancel()
	if err != nil {
		return client.ExplainCallError(n.Address, err)
	}
	self := n.Status.GetNode()
	refused := func(why string) error {
		return exitcode.Errorf(exitcode.Unsafe, "%s is not serving alone, and nothing has changed: %s", self, why)
	}
	if !preview.GetPossible() {
		return refused(preview.GetReason())
	}
	fmt.Fprint(a.Stdout, renderAlone(self, preview))
	var backedUp, reminder string
	if !preview.GetSafe() {
		backedUp, reminder = backupcmd.RenderBackedUpWrites(ctx, a, n, preview.GetNewestUnixMilli())
		fmt.Fprint(a.Stdout, backedUp)
	}
	switch {
	case dryRun:
		fmt.Fprintln(a.Stdout, "Nothing has changed.")
		return nil
	case !preview.GetSafe() && !force:
		return refused("it may lack acknowledged writes; if they are lost anyway, add --force")
	}
	if err := a.Confirm(ctx, alonePhrase); err != nil {
		return err
	}
	ask, cancel = context.WithTimeout(ctx, a.Timeout+client.RecordGrace)
	resp, err := n.Control.ServeAlone(ask,
		&proto.ServeAloneRequest{Operator: client.Operator(), Confirm: preview.GetConfirm(), Force: force})
	cancel()
	switch {
	case err != nil:
		return fmt.Errorf("%w\nthe command may still have taken effect: see shimctl status and shimctl history",
			client.ExplainCallError(n.Address, err))
	case !resp.GetDone():
		return refused(resp.GetReason())
	}

	if err := awaitAlone(ctx, a, self, resp.GetEpoch(), wait); err != nil {
		return err
	}
	fmt.Fprint(a.Stdout, reminder)
	return nil
}

// awaitAlone waits until the node has restarted and serves in the epoch.
func awaitAlone(ctx context.Context, a *command.App, self string, epoch uint64, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	began := time.Now()
	last := ""
	for {
		n, err := a.Connect(ctx, nil)
		if err == nil {
			st := n.Status
			n.Close()
			if st.GetNode() == self && st.GetEpoch() == epoch && st.GetPrimary() == self &&
				st.Member(self).GetState().GetGateOpen() {
				fmt.Fprintf(a.Stdout, "%s is serving alone: epoch %d, took %s.\n", self, epoch,
					render.Millis(time.Since(began).Milliseconds()))
				fmt.Fprintf(a.Stdout, "It has no standby: save a snapshot (shimctl snapshot save), then shimctl witness replace "+
					"and shimctl node replace.\n")
				return nil
			}
			last = st.Member(self).GetState().GetGateReason()
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("timeout: %s is now the only member, but is not serving after %v (%s): "+
				"see shimctl status and its log", self, wait, last)
		case <-time.After(alonePoll):
		}
	}
}

// alonePoll is the interval of these checks.
const alonePoll = 200 * time.Millisecond

// verdictMeaning explains the consequences for a node that serves alone although it was rightly
// excluded from the cluster, by the kind of breach.
var verdictMeaning = map[string]string{
	"wiped":    "%s has lost its Raft state. Other nodes may have served since then, and their writes will be lost",
	"restored": "%s was restored from an older copy. Writes that it or other nodes acknowledged since then will be lost",
	"duplicated": "another machine is running a clone of %s. Power that one off too, and make sure that this one has " +
		"the data you want",
	"superseded": "the cluster has continued without %s. Writes made there since then will be lost",
}

// renderVerdict explains why the node was excluded from the cluster; "" if it wasn't.
func renderVerdict(self string, v *proto.Verdict) string {
	if v == nil {
		return ""
	}
	meaning, ok := verdictMeaning[v.GetBreach()]
	if !ok {
		meaning = "%s may lack later changes to the cluster record, and writes made on other nodes"
	}
	return fmt.Sprintf("\n  %s was EXCLUDED FROM THE CLUSTER by %s at %s:\n    %s\n  If that was correct, "+meaning+".\n",
		self, v.GetBy(), time.UnixMilli(v.GetAtUnixMilli()).Format(time.DateTime), v.GetWhy(), self)
}

// renderAlone explains what might be lost, and what must be done first.
func renderAlone(self string, p *proto.PreviewAloneResponse) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s will serve alone.\n\n  According to the latest record on %s, %s was the primary in epoch %d, "+
		"and every acknowledged write was on %s.\n",
		self, self, p.GetPrimary(), p.GetEpoch(), strings.Join(p.GetInSync(), " and "))
	other := ""
	for _, m := range p.GetOthers() {
		if m.GetRole() != proto.WitnessRole {
			other = m.GetName()
		}
	}
	silent := "not since this kineshim started"
	if p.GetOtherSilentMs() >= 0 {
		silent = render.Millis(p.GetOtherSilentMs()) + " ago"
	}
	switch {
	case p.GetSafe() && len(p.GetInSync()) == 1:
		fmt.Fprintf(&b, "  Lost: nothing, unless %s has been force-promoted since.\n", other)
	case p.GetSafe():
		fmt.Fprintf(&b, "  Lost: no known writes. But if %s and the witness continued together after %s last saw them "+
			"(%s: %s),\n"+
			"  everything that %s acknowledged since then will be lost.\n", other, self, other, silent, other)
	case p.GetLossKnown() && p.GetLossBytes() > 0:
		fmt.Fprintf(&b, "  Lost: %s of WAL (%d bytes)%s that %s is known to have written and %s lacks, "+
			"and any later writes.\n",
			bytesize.Format(p.GetLossBytes()), p.GetLossBytes(), lossTime(p.GetLossMs()), other, self)
	case p.GetLossKnown():
		fmt.Fprintf(&b, "  Lost: everything that %s wrote after it was last seen, %s. %s has all earlier writes.\n",
			other, silent, self)
	default:
		fmt.Fprintf(&b, "  Lost: UNKNOWN. The others may have continued without %s, which doesn't know how much %s has "+
			"written (last seen: %s).\n", self, other, silent)
	}
	if newest := p.GetNewestUnixMilli(); newest > 0 {
		at := time.UnixMilli(newest)
		fmt.Fprintf(&b, "  The newest write on %s was made at %s, %s ago by the nodes' clocks: "+
			"at worst, all later writes are lost.\n",
			self, at.Format(time.DateTime), render.Millis(max(0, time.Since(at).Milliseconds())))
	}
	if p.GetReason() != "" {
		fmt.Fprintf(&b, "  Note: %s\n", p.GetReason())
	}
	b.WriteString(renderVerdict(self, p.GetVerdict()))
	fmt.Fprintf(&b, "\n  First power off these machines (unplug them), or make sure that they are permanently lost:\n\n")
	for _, m := range p.GetOthers() {
		fmt.Fprintf(&b, "    %-10s %-8s %s (%s)\n", m.GetName(), m.GetRole(), m.GetAddress(), m.GetServerId())
		if (record.Member{Name: m.GetName(), Role: record.Role(m.GetRole()), ServerID: m.GetServerId()}).Remote() {
			b.WriteString("      It is remote: if only the uplink is down, restore that instead. " +
				"On a shared host, use raftwitness leave.\n")
		}
	}
	fmt.Fprintf(&b, "\n  If they are still running but unreachable, both they and %s will serve clients until they "+
		"reconnect. They then\n"+
		"  learn that they were excluded and stop. Their writes stay on their disks until you re-enroll them.\n\n", self)
	return b.String()
}
