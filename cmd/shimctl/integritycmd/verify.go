// Package integritycmd has the commands that find damaged or lost data: verify and lost-writes.
package integritycmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/words"
)

// logProgressEvery is the interval of progress lines if stderr isn't a terminal.
const logProgressEvery = 10 * time.Second

// NewVerify returns the command verify.
func NewVerify(a *command.App) *cobra.Command {
	format := command.Table
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "check both servers' copies of the data for damage",
		Long: `verify scrubs both copies of the data now, as each server also does daily. It reads the keys, their
values, the indexes, PostgreSQL's catalogs and the applications' databases. The scrubs are
throttled, and clients are served meanwhile. Interrupting the command doesn't stop them.

A damaged copy is replaced automatically if the other one is intact. verify first repeats the checks
that have found damage, and withdraws the findings that pass. It also allows another attempt at a
repair that has failed.

Exit codes: 0 both copies are intact, 6 a copy is damaged, 1 a copy could not be verified.`,
		Example: `  sudo shimctl verify
  sudo shimctl verify -o json | jq -r '.nodes[] | .node + " " + .result'`,
		Args: cobra.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error { return runVerify(ctx, a, format) }),
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}

func runVerify(ctx context.Context, a *command.App, format command.Format) error {
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	results, err := AwaitScrubs(ctx, a, n)
	if err != nil {
		return err
	}
	overall, exit := proto.VerifyIntact, error(nil)
	for _, r := range results {
		if r.GetResult() == proto.VerifyDamaged {
			overall, exit = proto.VerifyDamaged, &exitcode.Error{Code: exitcode.Damaged}
		} else if r.GetResult() != proto.VerifyIntact && exit == nil {
			overall, exit = proto.VerifyUnknown, &exitcode.Error{Code: exitcode.Failed}
		}
	}
	if format == command.JSON {
		return cmp.Or(printVerifyJSON(a, overall, results), exit)
	}
	for _, r := range results {
		fmt.Fprintf(a.Stdout, "%s: %s\n", r.GetNode(), verifyResult(r))
		if remedy := r.GetIntegrity().GetScrubRemedy(); remedy != "" {
			fmt.Fprintf(a.Stdout, "  do: %s\n", words.ScrubRemedy(r.GetNode(), remedy))
		}
	}
	if overall == proto.VerifyDamaged {
		for _, line := range afterDamage(ctx, a, n, results) {
			fmt.Fprintf(a.Stdout, "  do: %s\n", line)
		}
	}
	return exit
}

// AwaitScrubs starts the scrubs, shows their progress, and returns both results, by name.
func AwaitScrubs(ctx context.Context, a *command.App, n *client.Node) (results []*proto.VerifyResponse, err error) {
	stream, err := n.Control.Verify(ctx, &proto.VerifyRequest{Operator: client.Operator()})
	if err != nil {
		return nil, client.ExplainCallError(n.Address, err)
	}
	show := a.NewProgress("")
	defer show.Clear()
	steps, logged := map[string]string{}, time.Time{}
	for len(results) < 2 {
		r, err := stream.Recv()
		switch {
		case err != nil && ctx.Err() != nil:
			return nil, errors.New("interrupted: the scrubs continue, and shimctl status --wide shows their results")
		case errors.Is(err, io.EOF):
			return nil, errors.New("the node didn't report both results: see shimctl status --wide")
		case err != nil:
			return nil, client.ExplainCallError(n.Address, err)
		case r.GetResult() != "":
			results, steps[r.GetNode()] = append(results, r), r.GetNode()+": "+r.GetResult()
			continue
		}
		steps[r.GetNode()] = r.GetNode() + ": " + render.Step(r.GetProgress())
		line := strings.Join(slices.Sorted(maps.Values(steps)), "; ")
		if columns, _ := termsafe.Size(a.Stderr); columns > 0 { // a wrapped line can't be overwritten
			line = fmt.Sprintf("%.*s", columns-1, line)
		}
		if show.Say(line); !show.Visible() && time.Since(logged) >= logProgressEvery {
			fmt.Fprintln(a.Stderr, line)
			logged = time.Now()
		}
	}
	slices.SortFunc(results, func(x, y *proto.VerifyResponse) int { return cmp.Compare(x.GetNode(), y.GetNode()) })
	return results, nil
}

func verifyResult(r *proto.VerifyResponse) string {
	switch i := r.GetIntegrity(); {
	case r.GetResult() == proto.VerifyDamaged:
		return fmt.Sprintf("DAMAGED (%s): %s", i.GetDisk(), r.GetReason())
	case r.GetResult() != proto.VerifyIntact:
		return "NOT VERIFIED: " + r.GetReason()
	case !i.GetKeysVerified():
		return "intact, but " + checks.KeysUnverified
	}
	return "intact"
}

// afterDamage returns what happens next. That depends on the roles, which the finding may have
// changed.
func afterDamage(ctx context.Context, a *command.App, n *client.Node, results []*proto.VerifyResponse) []string {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	st, err := n.Control.Status(ctx, &proto.StatusRequest{})
	damaged := checks.Report(st).Where(func(c health.Condition) bool { return c.Code == healthcode.DataDamaged })
	if advice := damaged.Do(); err == nil && len(advice) > 0 {
		return advice
	}
	advice := []string{"see shimctl status: the damaged copy may have been replaced already"}
	for _, r := range results {
		if r.GetResult() == proto.VerifyDamaged {
			advice = append(advice, words.CheckDisk(r.GetNode(), r.GetIntegrity().GetDisk()))
		}
	}
	return advice
}

func printVerifyJSON(a *command.App, overall string, results []*proto.VerifyResponse) error {
	out := struct {
		Result string            `json:"result"`
		Nodes  []json.RawMessage `json:"nodes"`
	}{Result: overall}
	for _, r := range results {
		text, err := render.JSON(r)
		if err != nil {
			return err
		}
		out.Nodes = append(out.Nodes, json.RawMessage(text))
	}
	e := json.NewEncoder(a.Stdout)
	e.SetIndent("", "  ")
	return e.Encode(out)
}
