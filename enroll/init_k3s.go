package enroll

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"kineshim/internal/cli/termsafe"
	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/process/pgenv"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3ssetup"
)

// newK3sSettings returns the settings of a cluster that is created with --k3s; nil without it.
//
// Tokens are generated only if there are none. In particular, a server token from an existing
// cluster gets no agent token: k3s would rewrite its password file, and then refuse to start.
func (o Options) newK3sSettings(cfg config.Node) (*k3ssetup.Settings, error) {
	if err := o.requireRestartableK3s(cfg); err != nil || !o.K3s {
		return nil, err
	}
	if err := k3ssetup.Supported(cfg); err != nil {
		return nil, fmt.Errorf("--k3s: %w", err)
	}
	k, err := o.inspectK3s()
	if err != nil {
		return nil, err
	}
	if o.backup != nil && (o.backupTokens.Server != "" || o.backup.K3s.Exists() || k.HasData) {
		return o.k3sSettingsFromBackup(cfg, k)
	}
	given, err := o.givenK3sTokens()
	if err != nil {
		return nil, err
	}
	own := k.Tokens()
	switch {
	case k.HasData && own.Server != "":
		if cmp.Or(given.Server, own.Server) != own.Server || cmp.Or(given.Agent, own.Agent) != own.Agent {
			return nil, fmt.Errorf("the k3s in %s has data, and other tokens than the given ones. It keeps its own: "+
				"omit --k3s-token-file, --k3s-agent-token-file, K3S_TOKEN and K3S_AGENT_TOKEN", k.ServerDir)
		}
		given = own
	case k.HasData && given.Server == "":
		return nil, fmt.Errorf("the k3s in %s has data, but its token is missing: "+
			"name a file that has it with --k3s-token-file", k.ServerDir)
	}
	tokens := k3sconfig.Tokens{Server: cmp.Or(given.Server, own.Server), Agent: cmp.Or(given.Agent, own.Agent)}
	if tokens.Server == "" {
		generated := k3ssetup.NewTokens()
		tokens = k3sconfig.Tokens{Server: generated.Server, Agent: cmp.Or(tokens.Agent, generated.Agent)}
	}
	s := &k3ssetup.Settings{Tokens: tokens.Short()}
	if needsMigration(k) {
		s.MigrateFrom = cfg.Name
	}
	if err := s.Check(); err != nil {
		return nil, fmt.Errorf("k3s's tokens: %w", err)
	}
	return s, nil
}

// givenK3sTokens returns the tokens from the flags' files, or else from k3s's environment variables.
func (o Options) givenK3sTokens() (t k3sconfig.Tokens, err error) {
	t = k3sconfig.Tokens{Server: os.Getenv("K3S_TOKEN"), Agent: os.Getenv("K3S_AGENT_TOKEN")}.Short()
	if o.K3sTokenFile != "" {
		if t.Server, err = k3sconfig.ReadToken(o.K3sTokenFile); err != nil {
			return t, fmt.Errorf("--k3s-token-file: %w", err)
		}
	}
	if o.K3sAgentTokenFile != "" {
		if t.Agent, err = k3sconfig.ReadToken(o.K3sAgentTokenFile); err != nil {
			return t, fmt.Errorf("--k3s-agent-token-file: %w", err)
		}
	}
	return t.Short(), nil
}

// saveNewK3sSettings stores the result of newK3sSettings. It first removes what an interrupted
// init --k3s may have left.
func saveNewK3sSettings(dataDir string, s *k3ssetup.Settings) error {
	for _, name := range []string{k3ssetup.SettingsFile, k3ssetup.WorkloadsRequestFile} {
		if err := fsutil.Remove(filepath.Join(dataDir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	switch {
	case s == nil:
		return nil
	case s.RestoreOn != "": // the restored keys say whether pods move
		return s.Save(dataDir)
	}
	return errors.Join(s.Save(dataDir), k3ssetup.RequestWorkloads(dataDir))
}

// printK3sPlan prints what init --k3s would do, for --dry-run.
func (o Options) printK3sPlan(stdout io.Writer) error {
	if !o.K3s {
		return nil
	}
	k, err := o.inspectK3s()
	switch {
	case err != nil:
		return err
	case k.Agent:
		fmt.Fprintln(stdout, "  keep the configuration of the k3s agent on this machine")
	case k.HasData:
		fmt.Fprintf(stdout, "  keep the tokens and the configuration of the k3s in %s\n", k.ServerDir)
	default:
		fmt.Fprintf(stdout, "  write k3s's configuration, with its tokens, to %s\n", k.DropIn)
	}
	return nil
}

// offerMigration asks an operator at a terminal whether to migrate this machine's k3s as soon as the
// cluster is complete, and does so.
func (o Options) offerMigration(ctx context.Context, cfg config.Node, stdin io.Reader, stdout io.Writer) error {
	terminal, ok := stdin.(*os.File)
	if !ok || !termsafe.IsTerminal(terminal) {
		return nil
	}
	fmt.Fprint(stdout, "\nWait here for the other two machines, and then run that command? [y/N] ")
	answer := make(chan string, 1)
	go func() { // if no answer arrives, it exits with the process
		line, _ := bufio.NewReader(terminal).ReadString('\n') // an error means no
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
		return nil
	case a := <-answer:
		if a != "y" && a != "yes" {
			return nil
		}
	}
	if err := awaitStage(ctx, cfg.ControlSocket, armed, stdout); err != nil {
		return err
	}
	// Not bound to ctx: it gets the terminal's signals itself, and needs time to roll back.
	migrate := exec.Command("shimctl", "k3s", "migrate", "--config", o.Config)
	migrate.Env = pgenv.Environ() // the source may be a PostgreSQL server
	migrate.Stdin, migrate.Stdout, migrate.Stderr = terminal, os.Stdout, os.Stderr
	if err := migrate.Run(); err != nil {
		return fmt.Errorf("the cluster is running, but shimctl k3s migrate failed: %w", err)
	}
	return nil
}
