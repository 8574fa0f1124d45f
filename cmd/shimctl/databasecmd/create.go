package databasecmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/databases/appsecret"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
)

func newCreate(a *command.App) *cobra.Command {
	var r proto.CreateDatabaseRequest
	var target appsecret.Secret
	var allowBulkLoad bool
	var namespace string
	var dumpEvery time.Duration
	format := command.Table
	cmd := &cobra.Command{
		Use: "create NAME", Short: "create a database with its user, and print how to connect", Args: oneName,
		Long: `create adds a database to the cluster settings, with a generated password. Run it again to print the
password, add extensions or write another Secret. A user that exists keeps its password. The JSON
and the Secret have CloudNativePG's keys.`,
		Example: `  sudo shimctl database create shop --secret default/shop-app`,
		RunE: withSession(a, func(ctx context.Context, s session, args []string) error {
			r.Name = args[0]
			return s.create(ctx, &r, &target)
		}),
	}
	cmd.PreRun = func(*cobra.Command, []string) {
		if cmd.Flags().Changed("allow-bulk-load") { // without the flag, the setting stays as it is
			r.AllowBulkLoad = &allowBulkLoad
		}
		if cmd.Flags().Changed("namespace") {
			r.Namespace = &namespace
		}
		if cmd.Flags().Changed("dump-every") {
			r.DumpEveryNs = new(int64(dumpEvery))
		}
	}
	f := cmd.Flags()
	f.StringVar(&r.User, "user", "", "the owner's `name` (default: the database's)")
	f.StringVar(&r.Locale, "locale", "", "a `locale` that both servers have, such as C or de_DE.UTF-8")
	f.StringSliceVar(&r.Extensions, "extension", nil, "create the extension with this `name`; can be repeated")
	f.Int32Var(&r.Connections, "connections", 0, "limit the connections to this `number` (default 20)")
	f.BoolVar(&r.AcceptPlainText, "accept-plain-text", false,
		"allow plain text from anywhere, and turn automatic TLS off, for all databases")
	f.StringVar(&r.Listen, "listen", "", "serve all databases at `host:port` (default: the virtual addresses, 5432)")
	f.BoolVar(&allowBulkLoad, "allow-bulk-load", false, "let the user turn off foreign keys for a session; =false revokes")
	f.DurationVar(&dumpEvery, "dump-every", 0, "back it up at this `interval`, 5m to 168h; 0: as the others")
	f.BoolVar(&r.NewPassword, "new-password", false, "replace the user's password, for all its databases")
	f.Var(&target, "secret", "write the credentials to this Kubernetes Secret")
	f.StringVar(&namespace, "namespace", "", "hand it to the namespace with this `name`; '' takes it back")
	addKubeconfig(cmd, &target.Kubeconfig)
	f.VarP(&format, "output", "o", "output format")
	return cmd
}

func (s session) create(ctx context.Context, r *proto.CreateDatabaseRequest, target *appsecret.Secret) error {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	if target.String() != "" {
		if err := target.Prepare(ctx, s.node.Conn, r.Name); err != nil {
			return fmt.Errorf("nothing was changed: --secret: %w", err)
		}
	}
	progress := s.NewProgress("creating " + r.Name)
	stop := progress.Elapsed()
	login, err := s.api.Create(ctx, r)
	stop()
	if err != nil {
		return err
	}
	s.note(login.Notes...)
	defer s.noteRestart(ctx)
	if r.NewPassword || r.AcceptPlainText {
		defer appsecret.ReportOutdated(ctx, s.node.Conn, s.Stderr)
	}
	if err := s.checkOwner(ctx, r); err != nil {
		return err
	}
	if r.GetAllowBulkLoad() && !login.AllowBulkLoad {
		return errors.New("the database exists, but --allow-bulk-load isn't in effect: " +
			"upgrade kineshim on both servers, and run this again")
	}
	if r.DumpEveryNs != nil && r.GetDumpEveryNs() != login.DumpEveryNs {
		return errors.New("the database exists, but --dump-every isn't in effect: " +
			"upgrade kineshim on both servers, and run this again")
	}
	if target.String() != "" {
		if err := target.Write(ctx, login); err != nil {
			return fmt.Errorf("the database exists, but writing the Secret failed: %w. Run this again", err)
		}
		s.note("Wrote the Secret " + target.String() + ".")
	}
	if len(login.Password) == 0 {
		s.note("Warning: " + appsecret.ErrOnlyVerifier.Error())
	}
	keys := appsecret.Credentials(login)
	if s.PrintsJSON {
		out := json.NewEncoder(s.Stdout)
		out.SetIndent("", "  ")
		out.SetEscapeHTML(false)
		return out.Encode(keys)
	}
	text := "Connect to the database with:\n"
	for _, key := range []string{"host", "port", "dbname", "username", "password", "uri"} {
		text += fmt.Sprintf("  %-9s %s\n", key, render.OrDash(keys[key]))
	}
	_, err = fmt.Fprint(s.Stdout, text)
	return err
}

// noteRestart says so if PostgreSQL must now be restarted.
func (s session) noteRestart(ctx context.Context) {
	st, err := s.node.Control.Status(ctx, &proto.StatusRequest{})
	if err != nil {
		s.note("Warning: can't check whether PostgreSQL needs a restart: see shimctl status")
		return
	}
	due := proto.ReportOf(st.GetConditions()).Where(func(c health.Condition) bool {
		return c.Code == healthcode.RestartNeeded && c.Fails()
	})
	if len(due) > 0 {
		s.note(due[0].Summary + " For the steps, see shimctl status.")
	}
}
