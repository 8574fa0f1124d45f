package databasecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/databases/appsecret"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgproxy"
	"kineshim/proto"
)

func newPsql(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use: "psql NAME [-- ARGUMENT...]", Short: "run psql as the database's owner",
		Long: `psql connects to the same address as the application, and exits with psql's code. For dumps, use
import: psql would run their backslash commands with your privileges.`,
		Example: `  sudo shimctl database psql shop -- -c 'SELECT count(*) FROM orders'`,
		Args: func(cmd *cobra.Command, args []string) error {
			if dash := cmd.ArgsLenAtDash(); dash >= 0 {
				args = args[:dash]
			}
			return oneName(cmd, args)
		},
		RunE: withSession(a, runPsql),
	}
}

// runPsql replaces this process, so that psql has the terminal and the signals to itself.
func runPsql(ctx context.Context, s session, args []string) error {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	l, err := s.api.Login(ctx, &proto.DatabaseRequest{Name: args[0]})
	if err != nil {
		return err
	}
	program, err := findProgram("psql")
	if err != nil {
		return err
	}
	err = syscall.Exec(program, append([]string{program}, args[1:]...), loginEnvironment(l))
	return fmt.Errorf("run %s: %w", program, err)
}

// findProgram returns the path of one of PostgreSQL's client programs.
func findProgram(name string) (string, error) {
	program, err := exec.LookPath(name)
	if err == nil {
		return program, nil
	}
	dir, dirErr := pgexec.FindBinDir("", "")
	if dirErr != nil {
		return "", errors.Join(err, dirErr)
	}
	return filepath.Join(dir, name), nil
}

// loginEnvironment makes a client program connect as the application does.
func loginEnvironment(l *proto.DatabaseLogin) []string {
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "PG") })
	return append(env, "PGHOST="+l.Host, "PGPORT="+l.Port, "PGDATABASE="+l.Name, "PGUSER="+l.User,
		"PGPASSWORD="+string(l.Password), "PGSSLMODE="+cmp.Or(appsecret.SSLMode(l), "prefer"), "PGCONNECT_TIMEOUT=10",
		"PGAPPNAME="+pgproxy.Maintenance)
}
