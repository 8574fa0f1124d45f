// Package workloadscmd has the commands that move pods: workloads, maintenance and node off.
package workloadscmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/overview"
	"kineshim/status/overview/terminal"
)

// kubernetesGrace is the extra time for a request for which the node calls Kubernetes.
const kubernetesGrace = 30 * time.Second

// NewWorkloads returns the command workloads.
func NewWorkloads(a *command.App) *cobra.Command {
	format := command.Table
	var wide bool
	cmd := command.Group("workloads", "show the applications, and what happens if a server fails",
		newEnable(a), newDisable(a))
	cmd.Long = `workloads lists the applications: whether each is up, where it runs, what happens if that server
fails, where its volumes are, and their last backup. It also names what would keep a pod from starting
elsewhere, such as too little memory or a missing image. An application that is down has its plan, and
the command that restores only that one.`
	cmd.RunE = command.Run(func(ctx context.Context, _ []string) error {
		return withWorkloads(ctx, a, func(ctx context.Context, n *client.Node, c proto.WorkloadsControlClient) error {
			r, err := c.Report(ctx, &proto.WorkloadsRequest{})
			if err != nil {
				if cached := n.Status.GetApplications(); cached != nil && format == command.Table {
					renderApplications(a.Stdout, proto.ApplicationsOf(cached), time.Now())
				}
				return client.ExplainRefusal(n, err)
			}
			// Report has refreshed the rows, and the status has checked them against the other server's view.
			st, err := n.Control.Status(ctx, &proto.StatusRequest{})
			if err != nil {
				return client.ExplainRefusal(n, err)
			}
			r.Applications = st.GetApplications()
			report := proto.ReportOf(st.GetConditions())
			if format == command.JSON {
				r.Notes = health.Union(problemLines(report), r.Notes)
				_, err = fmt.Fprintln(a.Stdout,
					protojson.MarshalOptions{Multiline: true, UseProtoNames: true, EmitUnpopulated: true}.Format(r))
				return err
			}
			return renderWorkloads(a.Stdout, r, report, wide)
		})
	})
	cmd.Flags().VarP(&format, "output", "o", "output format")
	cmd.Flags().BoolVar(&wide, "wide", false, "also list each server's pods, including those of Jobs")
	return cmd
}

// plansWithSteps leaves out the plans of which the table says everything.
func plansWithSteps(r health.Report) []overview.Plan {
	return slices.DeleteFunc(overview.Plans(r), func(p overview.Plan) bool { return len(p.Do) == 0 })
}

// openLocal is open for commands that are only served on the control socket.
func openLocal(ctx context.Context, a *command.App) (*client.Node, proto.WorkloadsControlClient, error) {
	if a.IsRemote() {
		return nil, nil, exitcode.Errorf(exitcode.Usage, "this command isn't available remotely: run it on a server, as root")
	}
	n, err := a.Open(ctx)
	if err != nil {
		return nil, nil, err
	}
	return n, proto.NewWorkloadsControlClient(n.Conn), nil
}

// withWorkloads calls f with a connection, and a context that has a timeout.
func withWorkloads(ctx context.Context, a *command.App,
	f func(context.Context, *client.Node, proto.WorkloadsControlClient) error) error {
	n, c, err := openLocal(ctx, a)
	if err != nil {
		return err
	}
	defer n.Close()
	ctx, cancel := context.WithTimeout(ctx, a.Timeout+kubernetesGrace)
	defer cancel()
	return f(ctx, n, c)
}

// problemLines returns all that the report says about Nodes and pods that fail.
func problemLines(r health.Report) (lines []string) {
	for _, c := range r {
		if !c.Fails() || !slices.Contains(healthcode.WorkloadsCodes(), c.Code) {
			continue
		}

		lines = slices.Concat(lines, []string{c.Summary}, c.Details)
		if c.ImpliedBy != healthcode.MemberUnreachable { // k3s can't be checked on a machine that is off
			lines = append(lines, c.Remedy...)
		}
	}
	return lines
}

func renderWorkloads(out io.Writer, r *proto.WorkloadsReport, report health.Report, wide bool) error {
	if r.GetEnabled() {
		renderApplications(out, proto.ApplicationsOf(r.GetApplications()), time.Now())
	}

	var below terminal.Text
	below.Columns, _ = termsafe.Size(out)
	below.Plans(plansWithSteps(report))
	if r.GetEnabled() {
		below.WriteString("\n")
	}
	withoutPlan := slices.DeleteFunc(slices.Clone(report), appstatus.HasPlan)
	for _, note := range health.Union(problemLines(withoutPlan), r.GetNotes()) {
		below.Lines("note: ", note)
	}
	fmt.Fprint(out, below.String())

	switch {
	case r.GetEnabled():
		fmt.Fprintf(out, "Pods move when a server's machine has been silent for %s.\n", render.Millis(r.GetMoveAfterMs()))
	case r.GetRequested():
		fmt.Fprintln(out, "Moving pods will be enabled as soon as k3s runs on this server.")
	default:
		fmt.Fprintln(out, "Moving pods isn't enabled, so Kubernetes replaces a failed server's pods after six minutes.\n"+
			"To enable it: shimctl workloads enable")
	}
	if !wide {
		return nil
	}

	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, s := range r.GetServers() {
		fmt.Fprintf(table, "\nIf %s fails now: %s\n", s.GetName(), s.GetSummary())
		if len(s.GetWorkloads()) > 0 {
			fmt.Fprintln(table, "  WORKLOAD\tPODS\tREADY ELSEWHERE\tOUTCOME")
		}
		for _, w := range s.GetWorkloads() {
			fmt.Fprintf(table, "  %s\t%d\t%d\t%s\n", workloadTitle(w), w.GetPods(), w.GetReadyElsewhere(),
				strings.ReplaceAll(workloadOutcome(w), "\t", " "))
		}
	}
	return table.Flush()
}
