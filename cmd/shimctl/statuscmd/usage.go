package statuscmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/bytesize"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/timespan"
	"kineshim/proto"
	"kineshim/status/usage"
)

// usageStall is how long a server may send nothing.
const usageStall = time.Minute

type usageFlags struct {
	format          command.Format
	sort, namespace string
	top             int
}

func newUsage(a *command.App) *cobra.Command {
	f := usageFlags{format: command.Table}
	cmd := &cobra.Command{
		Use:   "usage",
		Short: "show what fills the datastore, by resource and by namespace",
		Long: `usage shows the datastore's keys, bytes and recent writes, largest first. It reads this server's copy,
and also works while the disk is full, or new keys are refused.

SIZE has the current objects, and HISTORY their older revisions, both before compression. The memory
limit depends on KEYS. WRITES counts the writes that aren't compacted yet: with Kubernetes, those of
the last five to ten minutes. Keys outside /registry are listed by their first folder.`,
		Example: `  sudo shimctl status usage
  sudo shimctl status usage --sort keys        what takes the memory
  sudo shimctl status usage --namespace shop --sort writes`,
		Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error { return showUsage(ctx, a, f) }),
	}
	cmd.Flags().StringVar(&f.sort, "sort", "size", "sort by `size|keys|writes`; size includes the history")
	cmd.Flags().StringVarP(&f.namespace, "namespace", "n", "", "count only the objects in this `namespace`")
	cmd.Flags().IntVar(&f.top, "top", 10, "`rows` in each table; JSON has all")
	cmd.Flags().VarP(&f.format, "output", "o", "output format")
	return cmd
}

func showUsage(ctx context.Context, a *command.App, f usageFlags) error {
	if usage.Orders[f.sort] == nil {
		return exitcode.Errorf(exitcode.Usage, "unknown --sort %q: use size, keys or writes", f.sort)
	}
	if f.top < 1 {
		return exitcode.Errorf(exitcode.Usage, "--top=%d must be positive", f.top)
	}
	if err := a.RequireLocal("it reads the names of all keys"); err != nil {
		return err
	}
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()

	report, err := readUsage(ctx, a, n, f)
	if err != nil {
		return err
	}
	st := n.Status
	if st.Node != st.Primary && !st.Member(st.Node).GetState().GetStreaming() {
		fmt.Fprintf(a.Stderr, "shimctl: warning: %s isn't replicating, so its copy may be out of date\n", st.Node)
	}

	if f.format == command.JSON {
		out := json.NewEncoder(a.Stdout)
		out.SetIndent("", "  ")
		return out.Encode(report)
	}
	_, err = io.WriteString(a.Stdout, renderUsage(report, f, time.Now()))
	return err
}

func readUsage(ctx context.Context, a *command.App, n *client.Node, f usageFlags) (usage.Report, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(usageStall, cancel)
	show := a.NewProgress("")
	defer show.Clear()

	report, err := usage.Read(ctx, proto.NewUsageControlClient(n.Conn), usage.Query{
		Namespace: f.namespace, Order: usage.Orders[f.sort],
		Progress: func(rows int) {
			stalled.Reset(usageStall)
			show.Say(fmt.Sprintf("reading: %d revisions", rows))
		},
	})
	if !stalled.Stop() {
		return report, errors.New("timeout: the server has sent nothing for a minute. Run it on the other server")
	}
	if err != nil {
		return report, client.ExplainCallError(n.Address, err)
	}
	return report, nil
}

func renderUsage(r usage.Report, f usageFlags, now time.Time) string {
	var b strings.Builder
	subject := "It"
	if f.namespace != "" {
		subject = "The namespace " + f.namespace
	}
	fmt.Fprintf(&b, "The datastore takes %s on this server's disk. %s has %d keys with %s, and %s of history.\n",
		bytesize.Format(r.DiskBytes), subject, r.Total.Keys, bytesize.Format(r.Total.Bytes),
		bytesize.Format(r.Total.HistoryBytes))
	if len(r.Resources) == 0 {
		return b.String()
	}

	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	writeGroups(w, "RESOURCE", r.Resources, f.top)
	if f.namespace == "" {
		writeGroups(w, "NAMESPACE", r.Namespaces, f.top)
	}
	_ = w.Flush() // to a strings.Builder

	fmt.Fprintf(&b, "\nWRITES are %s.\n", recentWrites(r, now))
	return b.String()
}

func writeGroups(w io.Writer, title string, all []usage.Group, top int) {
	fmt.Fprintf(w, "\n%s\tKEYS\tSIZE\tHISTORY\tWRITES\n", title)
	for _, g := range all[:min(top, len(all))] {
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%d\n", strings.ReplaceAll(termsafe.Line(g.Name), "\t", " "), g.Keys,
			bytesize.Format(g.Bytes), bytesize.Format(g.HistoryBytes), g.RecentWrites)
	}
	if len(all) > top {
		fmt.Fprintf(w, "and %d more: see --top\n", len(all)-top)
	}
}

func recentWrites(r usage.Report, now time.Time) string {
	which := "those after the compacted revision"
	if !r.Compacted {
		which = "all writes so far, because nothing was ever compacted"
	}
	if r.RecentSince == nil || r.RecentSince.After(now) {
		return which + ". Their period is unknown"
	}
	return which + ". They cover at least the last " + timespan.Format(now.Sub(*r.RecentSince).Truncate(time.Second))
}
