package failovercmd

import (
	"context"
	"fmt"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
	"kineshim/status/words"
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

// acceptFindingText takes the same arguments, for a node whose keys are intact.
const acceptFindingText = `%[1]s has damage that no check can repeat, such as an older release's finding.

  Found: %[2]s

  Nothing is discarded here. A new scrub replaces the finding, but may not notice rows that were lost.
  If it passes, the copy on %[3]s may be OVERWRITTEN, even if it is better.

  First bring %[3]s back, if its copy may be intact, or restore the damaged database from the backup.

`

// serveDamaged makes the node that responds, a primary with damaged keys, serve those that it can
// read.
func serveDamaged(ctx context.Context, a *command.App, dryRun bool) error {
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	self := n.Status.GetNode()
	ask, cancel := context.WithTimeout(ctx, a.Timeout)
	preview, err := n.Control.AcceptLoss(ask, &proto.AcceptLossRequest{Operator: client.Operator(), Check: true})
	cancel()
	switch {
	case err != nil:
		return client.ExplainCallError(n.Address, err)
	case !preview.GetDone():
		return exitcode.Errorf(exitcode.Unsafe, "%s has refused, and nothing has changed: %s", self, preview.GetReason())
	}
	text := acceptLossText
	if preview.GetKeysIntact() {
		text = acceptFindingText
	}
	fmt.Fprintf(a.Stdout, text, self, preview.GetDamage(), n.Status.OtherData(self))
	if dryRun {
		fmt.Fprintln(a.Stdout, "Nothing has changed.")
		return nil
	}
	if err := a.Confirm(ctx, acceptPhrase); err != nil {
		return err
	}
	if !preview.GetKeysIntact() {
		fmt.Fprintln(a.Stdout, "Rewriting the table, which can take minutes.")
	}
	resp, err := n.Control.AcceptLoss(ctx, &proto.AcceptLossRequest{Operator: client.Operator()}) // the node has a timeout
	switch {
	case err != nil:
		return fmt.Errorf("%w\nthe command may still have taken effect: see shimctl status",
			client.ExplainCallError(n.Address, err))
	case !resp.GetDone():
		return fmt.Errorf("the command failed on %s: %s", self, resp.GetReason())
	case resp.GetKeysIntact():
		fmt.Fprintln(a.Stdout, "A scrub has started. For its result, run sudo shimctl verify.")
		return nil
	}
	fmt.Fprintf(a.Stdout, "%s is serving. Restore the backup now (stop k3s on both servers, and run "+
		"shimctl backup restore),\nor check what is missing.\n"+
		"Then %s.\n", self, words.CheckDisk(self, n.Status.Member(self).GetState().GetIntegrity().GetDisk()))
	return nil
}
