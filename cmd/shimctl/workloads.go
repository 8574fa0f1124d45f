package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"kineshim/node/statustext"
	"kineshim/proto"
)

// kubernetesGrace is the extra time for a request for which the node calls Kubernetes.
const kubernetesGrace = 30 * time.Second

func (a *app) workloadsCommand() *cobra.Command {
	format := asTable
	cmd := group("workloads", "show what happens to applications if a server fails",
		a.workloadsEnableCommand(), a.workloadsDisableCommand())
	cmd.Long = `workloads lists, for each server, what would happen to its pods if it failed now: which move to the
other server, which need proof that it is off, and which are pinned to it. It also names what would
keep a pod from starting elsewhere, such as too little memory or a missing image.`
	cmd.RunE = command(func(ctx context.Context, _ []string) error {
		return a.withWorkloads(ctx, func(ctx context.Context, n *node, c proto.WorkloadsControlClient) error {
			r, err := c.Report(ctx, &proto.WorkloadsRequest{})
			if err != nil {
				return explainRefusal(n, err)
			}
			if format == asJSON {
				_, err = fmt.Fprintln(a.stdout,
					protojson.MarshalOptions{Multiline: true, UseProtoNames: true, EmitUnpopulated: true}.Format(r))
				return err
			}
			return renderWorkloads(a.stdout, r)
		})
	})
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}

// openLocal is open for commands that are only served on the control socket.
func (a *app) openLocal(ctx context.Context) (*node, proto.WorkloadsControlClient, error) {
	if a.remote != nil {
		return nil, nil, exitWith(exitUsage, "this command isn't available remotely: run it on a server, as root")
	}
	n, err := a.open(ctx)
	if err != nil {
		return nil, nil, err
	}
	return n, proto.NewWorkloadsControlClient(n.conn), nil
}

// withWorkloads calls f with a connection, and a context that has a timeout.
func (a *app) withWorkloads(ctx context.Context,
	f func(context.Context, *node, proto.WorkloadsControlClient) error) error {
	n, c, err := a.openLocal(ctx)
	if err != nil {
		return err
	}
	defer n.close()
	ctx, cancel := context.WithTimeout(ctx, a.timeout+kubernetesGrace)
	defer cancel()
	return f(ctx, n, c)
}

func renderWorkloads(out io.Writer, r *proto.WorkloadsReport) error {
	switch {
	case r.GetEnabled():
		fmt.Fprintf(out, "Pods move when a server's machine has been silent for %s.\n", showMillis(r.GetMoveAfterMs()))
	case r.GetRequested():
		fmt.Fprintln(out, "Moving pods will be enabled as soon as k3s runs on this server.")
	default:
		fmt.Fprintln(out, "Moving pods isn't enabled, so Kubernetes replaces a failed server's pods after six minutes.\n"+
			"To enable it: shimctl workloads enable")
	}
	for _, note := range r.GetNotes() {
		fmt.Fprintln(out, "note:", note)
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, s := range r.GetServers() {
		fmt.Fprintf(table, "\nIf %s fails now: %s\n", s.GetName(), s.GetSummary())
		if len(s.GetWorkloads()) > 0 {
			fmt.Fprintln(table, "  WORKLOAD\tPODS\tREADY ELSEWHERE\tOUTCOME")
		}
		for _, w := range s.GetWorkloads() {
			fmt.Fprintf(table, "  %s\t%d\t%d\t%s\n", statustext.WorkloadTitle(w), w.GetPods(), w.GetReadyElsewhere(),
				strings.ReplaceAll(statustext.WorkloadOutcome(w), "\t", " "))
		}
	}
	return table.Flush()
}
