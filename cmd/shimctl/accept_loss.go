package main

import (
	"context"
	"fmt"

	"kineshim/node/checks"
	"kineshim/proto"
)

// acceptPhrase must be typed to confirm.
const acceptPhrase = "accept loss"

// acceptLossText takes the node, what was found, and the other node.
const acceptLossText = `%[1]s will serve what is left of its damaged keys.

  Found: %[2]s

  Pages and rows that can't be read are discarded permanently. How much that is can't be known.
  Keys may be missing or have old values, and etcd users and key leases may be lost.
  Revisions jump ahead, so clients relist. The copy on %[3]s is then OVERWRITTEN, even if it is better.

  Better choices:
    - Bring %[3]s back, if its copy may be intact. If it isn't in sync, stop kineshim on %[1]s,
      and on %[3]s run shimctl promote %[3]s --force.
    - Use the backup: kineshim init --from creates a new cluster from it. To keep this cluster,
      stop k3s on both servers before you continue, and then run shimctl backup restore.

`

// acceptLoss makes the node that responds, a primary with damaged keys, serve those that it can read.
func (a *app) acceptLoss(ctx context.Context, dryRun bool) error {
	n, err := a.open(ctx)
	if err != nil {
		return err
	}
	defer n.close()
	self := n.status.GetNode()
	ask, cancel := context.WithTimeout(ctx, a.timeout)
	preview, err := n.control.AcceptLoss(ask, &proto.AcceptLossRequest{Operator: operator(), Check: true})
	cancel()
	switch {
	case err != nil:
		return explainCallError(n.socket, err)
	case !preview.GetDone():
		return exitWith(exitUnsafe, "%s has refused, and nothing has changed: %s", self, preview.GetReason())
	}
	fmt.Fprintf(a.stdout, acceptLossText, self, preview.GetDamage(), n.status.OtherData(self))
	if dryRun {
		fmt.Fprintln(a.stdout, "Nothing has changed.")
		return nil
	}
	if err := a.confirm(ctx, acceptPhrase); err != nil {
		return err
	}
	fmt.Fprintln(a.stdout, "Rewriting the table, which can take minutes.")
	resp, err := n.control.AcceptLoss(ctx, &proto.AcceptLossRequest{Operator: operator()}) // the node has a timeout
	switch {
	case err != nil:
		return fmt.Errorf("%w\nthe command may still have taken effect: see shimctl status", explainCallError(n.socket, err))
	case !resp.GetDone():
		return fmt.Errorf("the command failed on %s: %s", self, resp.GetReason())
	}
	fmt.Fprintf(a.stdout, "%s is serving. Restore the backup now (shimctl backup restore), or check what is missing.\n"+
		"Then %s.\n", self, checks.CheckDisk(self, n.status.Member(self).GetState().GetIntegrity()))
	return nil
}
