package databasecmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/transfercmd"
	"kineshim/proto"
)

func newExport(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use: "export NAME FILE", Short: "write a current dump of a database to a file",
		Long: `export runs pg_dump as the database's owner, and needs no backup destination. FILE is only replaced
by a complete dump. Load it with import, or elsewhere with pg_restore --no-owner --no-acl.`,
		Example: `  sudo shimctl database export shop shop.dump`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 2 || args[1] == "" || args[1] == "-" {
				return errors.New("export takes the name of a database, and the name of a file")
			}
			return nil
		},
		RunE: withSession(a, func(ctx context.Context, s session, args []string) error {
			return s.export(ctx, args[0], args[1])
		}),
	}
}

func (s session) export(ctx context.Context, name, path string) error {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file: choose another name", path)
	}
	loginCtx, cancel := s.withTimeout(ctx)
	defer cancel()
	login, err := s.api.Login(loginCtx, &proto.DatabaseRequest{Name: name})
	if err != nil {
		return err
	}
	program, err := findProgram("pg_dump")
	if err != nil {
		return err
	}

	err = transfercmd.WriteWhole(ctx, path, func(f *os.File, _ string) (*os.File, error) {
		if len(login.Password) > 0 { // otherwise pg_dump prompts for it
			defer s.NewProgress("dumping " + name).Elapsed()()
		}
		dump := exec.CommandContext(ctx, program, "--format=custom")
		dump.Env, dump.Stdout, dump.Stderr = loginEnvironment(login), f, s.Stderr
		if err := dump.Run(); err != nil {
			return f, fmt.Errorf("pg_dump: %w", err)
		}
		return f, f.Sync()
	})
	if err != nil {
		return err
	}

	_, err = fmt.Fprintf(s.Stdout, "Exported the database %s to %s.\n", name, path)
	return err
}
