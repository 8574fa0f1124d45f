package volumescmd

import (
	"context"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/k3s/k3sconfig"
)

func TestBackUpNow_SaysWhatItSkips(t *testing.T) {
	s := newServer(t)
	s.write(k3sconfig.DefaultFile, "node-name: node2")

	for wanted, want := range map[bool]string{false: "add --volumes", true: "Skipped the volumes on node1: shop/data"} {
		now := ShimctlWith(func(a *command.App) *cobra.Command {
			return &cobra.Command{Use: "now", RunE: command.Run(func(ctx context.Context, _ []string) error {
				n, err := a.Open(ctx)
				if err != nil {
					return err
				}
				defer n.Close()
				return BackUpNow(ctx, a, n, wanted)
			})}
		})
		if got := now.Invoke(t, []string{s.socket}, "", "now"); !strings.Contains(got.Stdout, want) {
			t.Errorf("--volumes=%t: got %+v, want %q", wanted, got, want)
		}
	}
}
