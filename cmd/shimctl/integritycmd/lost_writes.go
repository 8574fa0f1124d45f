package integritycmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/failover/lostwrites/reapply"
	"kineshim/proto"
	"kineshim/status/words"
)

// NewLostWrites returns the command lost-writes.
func NewLostWrites(a *command.App) *cobra.Command {
	cmd := command.Group("lost-writes", "list, recover or discard writes that only this server had",
		newLostWritesList(a), newLostWritesRecover(a), newLostWritesDiscard(a))
	cmd.Long = `A server that returns late after a power cut may have writes that the cluster lacks. On the former
primary that is normal, and they were probably never acknowledged. On the former standby, it means
that the other server's disk has lost them. The server saves them when it rejoins, and shimctl status
shows a warning until they are discarded. Run these commands on the server named in the warning.`
	return cmd
}

func newLostWritesList(a *command.App) *cobra.Command {
	format := command.Table
	cmd := &cobra.Command{
		Use:   "list",
		Short: "show each key's last lost change, and how it compares with the cluster",
		Long: `list shows the last lost change of each key, and its state:

  missing    the cluster lacks the change, and the key has not been written since
  conflict   the key has been written or deleted in the cluster since
  expired    the key had a lease that no longer exists
  present    the cluster has this value
  unknown    the datastore is unavailable

The JSON output includes the values, in base64.`,
		Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			return withLostWrites(ctx, a,
				func(n *client.Node, sets []*reapply.Set) error { return listLost(ctx, a, n, sets, format) })
		}),
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}

func newLostWritesRecover(a *command.App) *cobra.Command {
	var overwrite bool
	cmd := &cobra.Command{
		Use:   "recover [KEY...]",
		Short: "apply the lost changes to the given keys, or to all keys",
		Long: `recover applies the last lost change of each key, a put or a delete, as a new write. It skips keys
that have been written since, unless --overwrite is given, and keys whose lease has expired. It is
safe to run again.`,
		Example: `  shimctl lost-writes recover
  shimctl lost-writes recover --overwrite /registry/configmaps/shop/prices`,
		RunE: command.Run(func(ctx context.Context, keys []string) error {
			return withLostWrites(ctx, a, func(n *client.Node, sets []*reapply.Set) error {
				return recoverLost(ctx, a, n, sets, keys, overwrite)
			})
		}),
	}
	cmd.Flags().BoolVar(&overwrite, "overwrite", false, "also replace keys that have been written since")
	return cmd
}

func newLostWritesDiscard(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use:   "discard",
		Short: "delete the saved writes and clear the warning; asks for confirmation",
		Args:  command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			return withLostWrites(ctx, a,
				func(n *client.Node, sets []*reapply.Set) error { return discardLost(ctx, a, n, sets) })
		}),
	}
}

// withLostWrites calls f with the sets that the local node has saved.
func withLostWrites(ctx context.Context, a *command.App, f func(*client.Node, []*reapply.Set) error) error {
	if a.IsRemote() {
		return exitcode.Errorf(exitcode.Unsafe,
			"lost writes aren't available remotely: run shimctl on the server itself, as root")
	}
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	sets, err := reapply.Read(ctx, proto.NewLostWritesControlClient(n.Conn))
	if err != nil {
		return client.ExplainCallError(n.Address, err)
	}
	if len(sets) > 0 || a.PrintsJSON {
		return f(n, sets)
	}
	self := n.Status.GetNode()
	if other := n.Status.Member(n.Status.OtherData(self)); other.GetState().GetLostWrites() != "" {
		return fmt.Errorf("%s has no lost writes, but %s does: run this command there", self, other.GetName())
	}
	_, err = fmt.Fprintln(a.Stdout, describeEmptyArchive(self, n.Status.Member(self).GetState()))
	return err
}

// describeEmptyArchive doesn't rule out lost writes on a server that has yet to rejoin.
func describeEmptyArchive(name string, state *proto.NodeState) string {
	if state.GetGateOpen() || state.GetStreaming() {
		return name + " has no lost writes."
	}
	return name + " has saved no lost writes so far. It checks for them when it rejoins the cluster: see shimctl status."
}

func listLost(ctx context.Context, a *command.App, n *client.Node, sets []*reapply.Set, format command.Format) error {
	for _, set := range sets {
		for _, k := range set.Keys {
			if !n.Status.GetServing() {
				break
			}
			if err := set.Compare(ctx, n.Conn, k); err != nil {
				return client.ExplainCallError(n.Address, err)
			}
		}
	}
	if format == command.JSON {
		out := json.NewEncoder(a.Stdout)
		out.SetIndent("", "  ")
		return out.Encode(sets)
	}
	w := tabwriter.NewWriter(a.Stdout, 0, 0, 2, ' ', 0)
	for _, set := range sets {
		fmt.Fprintf(w, "Saved on %s at %s: %d keys.\n", n.Status.GetNode(), set.Saved.Format(time.DateTime), len(set.Keys))
		if set.Doubt == proto.DoubtInFlight {
			fmt.Fprintf(w, "These were its last writes as the primary.\n%s.\n", words.InFlightExplanation)
		}
		if set.Incomplete != "" {
			fmt.Fprintf(w, "This list may be incomplete: %s.\n"+
				"The PostgreSQL data directory is kept as %s; see docs/recover/emergency.md.\n",
				set.Incomplete, set.DataDirectory)
		}
		fmt.Fprintln(w, "\nSTATE\tCHANGE\tREVISION\tKEY")
		for _, k := range set.Keys {
			fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", k.State, k.Change, k.Revision, showKey(k.Key))
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, "To apply the missing changes: shimctl lost-writes recover")
	fmt.Fprintln(w, "To delete the saved writes and clear the warning: shimctl lost-writes discard")
	return w.Flush()
}

func recoverLost(ctx context.Context, a *command.App, n *client.Node, sets []*reapply.Set, keys []string,
	overwrite bool) error {
	for _, key := range keys {
		if !slices.ContainsFunc(sets, func(s *reapply.Set) bool { return s.Has(key) }) {
			return fmt.Errorf("no lost write of %s was saved: see shimctl lost-writes list", strconv.Quote(key))
		}
	}
	if !n.Status.GetServing() {
		return errors.New("the datastore is unavailable: see shimctl status")
	}
	counts := map[reapply.State]int{}
	for _, set := range sets {
		for _, k := range set.Keys {
			if len(keys) > 0 && !slices.Contains(keys, string(k.Key)) {
				continue
			}
			if err := set.Recover(ctx, n.Conn, k, overwrite); err != nil {
				return fmt.Errorf("recover %s: %w; run the command again to continue", showKey(k.Key),
					client.ExplainCallError(n.Address, err))
			}
			counts[k.State]++
			if k.State != reapply.Present {
				fmt.Fprintf(a.Stdout, "%-9s  %s\n", k.State, showKey(k.Key))
			}
		}
	}
	fmt.Fprintf(a.Stdout, "Recovered %d keys; %d were already present, and %d have expired.\n",
		counts[reapply.Recovered], counts[reapply.Present], counts[reapply.Expired])
	if conflicts := counts[reapply.Conflict]; conflicts > 0 {
		return exitcode.Errorf(exitcode.Unsafe, "skipped %d keys that have been written since. To replace one: "+
			"shimctl lost-writes recover --overwrite KEY", conflicts)
	}
	fmt.Fprintln(a.Stdout, "To delete the saved writes and clear the warning: shimctl lost-writes discard")
	return nil
}

func discardLost(ctx context.Context, a *command.App, n *client.Node, sets []*reapply.Set) error {
	for _, set := range sets {
		fmt.Fprintf(a.Stdout, "This deletes the only copy of the lost writes to %d keys", len(set.Keys))
		if set.DataDirectory != "" {
			fmt.Fprintf(a.Stdout, ", and %s", set.DataDirectory)
		}
		fmt.Fprintln(a.Stdout, ". Recovered keys stay in the cluster.")
	}
	if err := a.Confirm(ctx, "discard"); err != nil {
		return err
	}
	for _, set := range sets {
		request := &proto.DiscardLostWritesRequest{Id: set.ID, Operator: client.Operator()}
		if _, err := proto.NewLostWritesControlClient(n.Conn).Discard(ctx, request); err != nil {
			return client.ExplainCallError(n.Address, err)
		}
	}
	_, err := fmt.Fprintln(a.Stdout, "Discarded.")
	return err
}

// showKey returns the key, quoted if it has characters that could be misread.
func showKey(key []byte) string {
	if quoted := strconv.Quote(string(key)); quoted[1:len(quoted)-1] != string(key) {
		return quoted
	}
	return string(key)
}
