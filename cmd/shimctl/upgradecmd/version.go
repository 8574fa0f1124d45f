package upgradecmd

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/version"
	"kineshim/proto"
	"kineshim/status/statustext"
)

// NewVersion returns the command version.
func NewVersion(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "show the version of shimctl and of the members",
		Long: `version shows the version of shimctl. If a server is reachable, it also shows the members'
versions and the level of the cluster record, which all members must support. It succeeds even if no
server is reachable.`,
		Example: `  shimctl version`,
		Args:    command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			var st *proto.StatusResponse
			n, err := a.Connect(ctx, nil)
			if err == nil {
				defer n.Close()
				st = n.Status
			}
			fmt.Fprint(a.Stdout, renderVersions(st))
			if err != nil {
				fmt.Fprintf(a.Stderr, "shimctl: no node is reachable\n%s\n", render.Indent(err.Error()))
			}
			return nil
		}),
	}
}

// renderVersions returns a line for shimctl and one for each member. st is nil if no node is
// reachable.
func renderVersions(st *proto.StatusResponse) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "shimctl\t%s\t%s %s/%s\n", version.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	for _, n := range st.GetNodes() {
		fmt.Fprintf(w, "%s\t%s\t%s\n", n.GetName(), render.OrDash(versionOf(st, n)), statustext.HeardAgo(n))
	}
	_ = w.Flush() // to a strings.Builder
	if level := st.GetLevel(); level != 0 {
		fmt.Fprintf(&b, "\nThe cluster record is at level %d.", level)
		if next := commonLevel(st); next > level {
			fmt.Fprintf(&b, " All members support level %d: see shimctl upgrade-finish.", next)
		}
		b.WriteByte('\n')
	}
	return b.String()
}
