// Package explaincmd has the command explain, which looks up codes, alarm kinds, terms and alerts.
package explaincmd

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/health"
)

// NewExplain returns the command explain.
func NewExplain(a *command.App) *cobra.Command {
	format := command.Table
	cmd := &cobra.Command{
		Use:         "explain [NAME]...",
		Short:       "explain a problem's code, a kind of alarm, a term or an alert",
		Annotations: map[string]string{command.OnlyHere: ""},
		Long: `explain says what a code means, how to fix the problem, and which page of the installed manual has
more. Codes appear in the status, on the status page, in alarms and in metrics. For a kind of alarm,
it also lists the codes that cause it. It knows the glossary's terms and Prometheus's alerts too.
Without an argument, it lists all names.

It needs neither root nor a running kineshim.`,
		Example: `  shimctl explain member_unreachable
  shimctl explain workloads        a kind of alarm
  shimctl explain in sync          a term
  shimctl explain KineshimDown     an alert
  shimctl explain | grep -i disk
  shimctl explain -o json | jq -r '.codes[].code'`,
		ValidArgsFunction: complete,
		RunE: command.Run(func(_ context.Context, names []string) error {
			return explain(a.Stdout, health.InstalledManual(), names, format)
		}),
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}

func explain(out io.Writer, manual health.Manual, names []string, format command.Format) error {
	all := newCatalog(manual)
	found, err := all.find(names)
	if err != nil {
		return err
	}

	if format == command.JSON {
		encoder := json.NewEncoder(out)
		encoder.SetIndent("", "  ")
		return encoder.Encode(found)
	}

	columns, _ := termsafe.Size(out)
	p := newPrinter(all, manual, columns)
	if len(names) == 0 {
		p.list()
	} else {
		p.entries(found)
	}
	_, err = fmt.Fprint(out, p.output())
	return err
}

func complete(_ *cobra.Command, _ []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
	differs := func(name string) bool { return !strings.HasPrefix(name, prefix) }
	return slices.DeleteFunc(newCatalog("").allNames(), differs), cobra.ShellCompDirectiveNoFileComp
}
