package databasecmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/config"
	"kineshim/kineshim/snapshot/transfer"
	"kineshim/postgres/osuser"
	"kineshim/postgres/pgexec"
	"kineshim/proto"
)

// configFile is the service's configuration, except in tests.
var configFile = config.DefaultNodeFile

func newExport(a *command.App) *cobra.Command {
	var tables []string
	cmd := &cobra.Command{
		Use: "export NAME FILE", Short: "write a current dump of a database to a file",
		Long: `export runs pg_dump as the database's owner, and needs no backup destination. FILE is only replaced
by a complete dump. Load it with import, or elsewhere with pg_restore --no-owner --no-acl.

With --table, FILE is SQL for psql that creates only those tables, with their partitions.`,
		Example: `  sudo shimctl database export shop shop.dump`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 2 || args[1] == "" || args[1] == "-" {
				return errors.New("export takes the name of a database, and the name of a file")
			}
			return nil
		},
		RunE: withSession(a, func(ctx context.Context, s session, args []string) error {
			return s.export(ctx, args[0], args[1], tables)
		}),
	}
	cmd.Flags().StringArrayVar(&tables, "table", nil, "dump only the table with this `name`, as in SQL; can be repeated")
	return cmd
}

func (s session) export(ctx context.Context, name, path string, tables []string) error {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file: choose another name", path)
	}
	loginCtx, cancel := s.withTimeout(ctx)
	defer cancel()
	login, err := s.api.Login(loginCtx, &proto.DatabaseRequest{Name: name})
	if err != nil {
		return err
	}
	dump, err := s.dumpCommand(ctx, login)
	if err != nil {
		return err
	}

	selection, err := s.dumpSelection(ctx, login, tables)
	if err != nil {
		return err
	}
	dump.Args = append(dump.Args, selection...)

	err = transfer.WriteWhole(ctx, path, func(f *os.File) error {
		if len(login.Password) > 0 { // otherwise pg_dump prompts for it
			defer s.NewProgress("dumping " + name).Elapsed()()
		}
		dump.Stdout, dump.Stderr = f, s.Stderr
		if err := dump.Run(); err != nil {
			return fmt.Errorf("pg_dump: %w", err)
		}
		return f.Sync()
	})
	if err != nil {
		return err
	}

	what := "the database " + name
	if len(tables) > 0 {
		what = strings.Join(tables, ", ") + " from " + what
	}
	_, err = fmt.Fprintf(s.Stdout, "Exported %s to %s.\n", what, path)
	return err
}

// dumpCommand prefers the server's own pg_dump. The one in PATH may be newer, and write an archive
// that the server's pg_restore can't read.
func (s session) dumpCommand(ctx context.Context, login *proto.DatabaseLogin) (*exec.Cmd, error) {
	commandOf := func(program string) *exec.Cmd {
		dump := exec.CommandContext(ctx, program)
		dump.Env = loginEnvironment(login)
		return dump
	}

	status := s.node.Status
	major := int(status.Member(status.Primary).GetState().GetPostgresMajor())
	if program := pgexec.InstalledProgram(major, "pg_dump"); program != "" {
		return commandOf(program), nil
	}

	cfg, _ := config.LoadNode(configFile) // the node may use another file
	pinned := cfg.Name == status.Node && cfg.Postgres.BinDir != ""
	if program, err := exec.LookPath(filepath.Join(cfg.Postgres.BinDir, "pg_dump")); pinned && err == nil {
		dump := commandOf(program)
		dump.Env = append(dump.Env, "HOME=/") // libpq fails if it may not look for certificates there
		return osuser.AsOwner(dump, filepath.Join(cfg.DataDir, "pgdata")), nil
	}

	program, err := findProgram("pg_dump")
	if err != nil {
		return nil, err
	}
	s.note("warning: the server's own pg_dump was not found. If " + program + " is newer, import may refuse this dump.")
	return commandOf(program), nil
}
