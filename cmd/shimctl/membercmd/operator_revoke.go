package membercmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/config"
	"kineshim/proto"
)

// NewOperator returns the command operator.
func NewOperator(a *command.App) *cobra.Command {
	revoke := &cobra.Command{
		Use:   "revoke NAME",
		Short: "revoke an operator's credentials",
		Long: `revoke permanently invalidates all credentials that "kineshim operator NAME" has issued for that
name. To restore the operator's access, issue credentials under a different name. An unreachable
server starts rejecting the old credentials as soon as it reconnects. There is no list of operators,
so a misspelled name is accepted too. To list revoked names, use shimctl history or shimctl status
-o json.`,
		Example: `  sudo shimctl operator revoke alice
  sudo kineshim operator alice-2 --may look`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return errors.New("which operator? shimctl operator revoke NAME")
			}
			return nil
		},
		RunE: command.Run(func(ctx context.Context, args []string) error { return revokeOperator(ctx, a, args[0]) }),
	}
	return command.Group("operator", "revoke an operator's credentials", revoke)
}

func revokeOperator(ctx context.Context, a *command.App, name string) error {
	if err := config.CheckName(name); err != nil {
		return exitcode.Errorf(exitcode.Usage, "invalid operator name: %v", err)
	}
	err := a.RecordChange(ctx, func(ctx context.Context, c proto.ControlClient) error {
		_, err := c.Revoke(ctx, &proto.RevokeRequest{Name: name, Operator: client.Operator()})
		return err
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(a.Stdout,
		"The credentials of %s are revoked. To issue new ones under a different name: kineshim operator NAME\n", name)
	if operator, ok := strings.CutSuffix(name, ".json"); ok {
		fmt.Fprintf(a.Stderr, "shimctl: warning: the credentials in the file %s are still valid if their operator is %s: "+
			"shimctl operator revoke %s\n", name, operator, operator)
	}
	return nil
}
