package failovercmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"kineshim/cmd/shimctl/backupcmd"
	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/bytesize"
	"kineshim/proto"
)

// forcePromote shows what would be lost, asks for confirmation, and promotes. It connects to the
// target itself, because only the target knows which data it has.
func forcePromote(ctx context.Context, a *command.App, target string, wait time.Duration) error {
	n, err := a.Connect(ctx, func(st *proto.StatusResponse) error {
		if err := client.CheckDataNode(st, target); err != nil {
			return err
		}
		if st.GetNode() != target {
			return fmt.Errorf("this is %s: a forced promotion must run on %s itself; "+
				"run shimctl there, or pass its socket with --socket",
				st.GetNode(), target)
		}
		return nil
	})
	if err != nil {
		if exit, ok := errors.AsType[*exitcode.Error](err); ok {
			return exit
		}
		return fmt.Errorf("%s is not reachable\n%s", target, render.Indent(err.Error()))
	}
	defer n.Close()

	ask, cancel := context.WithTimeout(ctx, a.Timeout)
	preview, err := n.Control.PreviewForce(ask, &proto.PreviewForceRequest{Node: target})
	cancel()
	if err != nil {
		return client.ExplainCallError(n.Address, err)
	}
	if !preview.GetPossible() {
		return client.NotPromoted(target, preview.GetReason())
	}
	backedUp, reminder := backupcmd.RenderBackedUpWrites(ctx, a, n, preview.GetNewestUnixMilli())
	fmt.Fprint(a.Stdout, renderPreview(n.Status, target, preview), backedUp)
	if err := a.Confirm(ctx, "promote "+target); err != nil {
		return err
	}

	err = n.Promote(ctx, a.Stdout,
		&proto.PromoteRequest{Node: target, Force: true, Operator: client.Operator(), Confirm: preview.GetConfirm()}, wait)
	if err != nil {
		return err
	}
	fmt.Fprint(a.Stdout, reminder)
	return nil
}

// renderPreview explains the cost of a forced promotion, and what must be done first.
func renderPreview(st *proto.StatusResponse, target string, p *proto.PreviewForceResponse) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Forced promotion of %s.\n\n", target)
	old := st.GetPrimary()
	if old == "" || old == target {
		old = st.OtherData(target)
	}
	heard := "It has not been seen since this kineshim started."
	if p.GetPrimarySilentMs() > 0 {
		heard = fmt.Sprintf("It was last seen %s ago.", render.Millis(p.GetPrimarySilentMs()))
	}
	switch {
	case !p.GetLossKnown():
		fmt.Fprintf(&b, "  Lost: UNKNOWN. %s doesn't know how much %s had written. %s\n", target, old, heard)
		fmt.Fprintf(&b, "  Acknowledged writes may be lost, and the cluster's state may jump back in time.\n")
	case p.GetLossBytes() == 0:
		fmt.Fprintf(&b, "  Lost: no known writes. %s has everything that %s had written when it was last seen.\n",
			target, old)
		fmt.Fprintf(&b, "  %s Any writes that it acknowledged alone after that would be lost.\n", heard)
	default:
		fmt.Fprintf(&b, "  Lost: %s of WAL (%d bytes)%s that %s is known to have written and %s lacks.\n",
			bytesize.Format(p.GetLossBytes()), p.GetLossBytes(), lossTime(p.GetLossMs()), old, target)
		fmt.Fprintf(&b, "  %s Any later writes would be lost too.\n", heard)
	}
	if newest := p.GetNewestUnixMilli(); newest > 0 {
		at := time.UnixMilli(newest)
		fmt.Fprintf(&b, "  The newest write on %s was made at %s, %s ago by the nodes' clocks.\n",
			target, at.Format(time.DateTime), render.Millis(max(0, time.Since(at).Milliseconds())))
	}
	if p.GetReason() != "" {
		fmt.Fprintf(&b, "  Note: %s\n", p.GetReason())
	}
	off := st.OtherData(target)
	fmt.Fprintf(&b, "\n  First power off %s (unplug the machine) and leave it off until %s is the primary. "+
		"If %s is still\n", off, target, off)
	fmt.Fprintf(&b, "  running but unreachable, both nodes will act as the primary until they reconnect.\n")
	fmt.Fprintf(&b, "  When %s comes back, it automatically becomes a standby of %s.\n\n", off, target)
	return b.String()
}

// lossTime describes the loss as a duration; "" if it isn't known.
func lossTime(ms int64) string {
	if ms <= 0 {
		return ""
	}
	return ", the last " + render.Millis(ms) + " of writes"
}
