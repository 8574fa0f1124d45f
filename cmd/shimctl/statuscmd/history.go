package statuscmd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/cli/termsafe"
	"kineshim/proto"
	"kineshim/status/overview/terminal"
)

// NewHistory returns the command history.
func NewHistory(a *command.App) *cobra.Command {
	format := command.Table
	var last int
	cmd := &cobra.Command{
		Use:   "history",
		Short: "show the cluster's incidents, failovers and other changes, with their reasons",
		Long: `history lists changes to the cluster record, oldest first: which server became the primary in which
epoch, when both were paired, and why. Timestamps come from the server that proposed the change.

Incidents follow: what failed, what was done, what was down and for how long, and what is left to do.`,
		Example: `  shimctl history
  shimctl history -n 5
  shimctl history -o json`,
		Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error { return showHistory(ctx, a, format, last) }),
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	cmd.Flags().IntVarP(&last, "last", "n", 0, "show only the last N events and incidents; 0 shows all")
	return cmd
}

func showHistory(ctx context.Context, a *command.App, format command.Format, last int) error {
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	ask, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	h, err := n.Control.History(ask, &proto.HistoryRequest{})
	if err != nil {
		return client.ExplainCallError(n.Address, err)
	}
	if last > 0 {
		h.Events = h.Events[max(0, len(h.Events)-last):]
		h.Incidents = h.Incidents[max(0, len(h.Incidents)-last):]
	}
	columns, _ := termsafe.Size(a.Stdout)
	text := renderHistory(h.GetEvents()) + renderIncidents(h.GetIncidents(), columns)
	if format == command.JSON {
		if text, err = render.JSON(h); err != nil {
			return err
		}
	}
	if _, err := io.WriteString(a.Stdout, text); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	return nil
}

func renderHistory(events []*proto.HistoryEvent) string {
	if len(events) == 0 {
		return "No events yet.\n"
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "TIME\tEPOCH\tWHAT\tNODE\tWHY")
	for _, e := range events {
		at := time.UnixMilli(e.GetAtUnixMilli()).Format("2006-01-02 15:04:05.000")
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\n", at, e.GetEpoch(), render.OrDash(e.GetKind()), render.OrDash(e.GetNode()),
			render.OrDash(e.GetWhy()))
	}
	_ = w.Flush() // to a strings.Builder
	return b.String()
}

func renderIncidents(incidents []*proto.Incident, columns int) string {
	t := &terminal.Text{Columns: columns}
	for _, in := range incidents {
		from := time.UnixMilli(in.GetFromUnixMilli())
		end := "still open"
		if until := in.GetUntilUnixMilli(); until != 0 {
			end = "over after " + time.UnixMilli(until).Sub(from).String()
		}
		fmt.Fprintf(t, "\nIncident at %s, %s\n", from.Format(time.DateTime), end)
		t.Lines("  ", in.GetStory()...)
		t.Lines("  do: ", in.GetDo()...)
	}
	return t.String()
}
