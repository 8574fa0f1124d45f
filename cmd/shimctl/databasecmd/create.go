package databasecmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/health"
	"kineshim/proto"
	"kineshim/workloads/kubeconfig"
)

func newCreate(a *command.App) *cobra.Command {
	var r proto.CreateDatabaseRequest
	var target secret
	var allowBulkLoad bool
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
	f.BoolVar(&r.NewPassword, "new-password", false, "replace the user's password, for all its databases")
	f.Var(&target, "secret", "write the credentials to this Kubernetes Secret")
	f.StringVar(&target.kubeconfig, "kubeconfig", kubeconfig.K3sAdmin, "the kubeconfig `file` of a cluster admin")
	f.VarP(&format, "output", "o", "output format")
	return cmd
}

var errOnlyVerifier = errors.New("the user keeps its password, of which only a hash is stored: " +
	"to replace it, add --new-password")

func (s session) create(ctx context.Context, r *proto.CreateDatabaseRequest, target *secret) error {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	if target.name != "" {
		if err := target.prepare(ctx, s.node, r.Name); err != nil {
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
		defer ReportOutdatedSecrets(ctx, s.node, s.Stderr)
	}
	if r.GetAllowBulkLoad() && !login.AllowBulkLoad {
		return errors.New("the database exists, but --allow-bulk-load isn't in effect: " +
			"upgrade kineshim on both servers, and run this again")
	}
	if target.name != "" {
		if err := target.write(ctx, login); err != nil {
			return fmt.Errorf("the database exists, but writing the Secret failed: %w. Run this again", err)
		}
		s.note("Wrote the Secret " + target.String() + ".")
	}
	if len(login.Password) == 0 {
		s.note("Warning: " + errOnlyVerifier.Error())
	}
	keys := credentials(login)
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
		return c.Code == health.RestartNeeded && c.Fails()
	})
	if len(due) > 0 {
		s.note(due[0].Summary + " For the steps, see shimctl status.")
	}
}

// credentials returns the keys of CloudNativePG's Secret for an application.
func credentials(l *proto.DatabaseLogin) map[string]string {
	password := string(l.Password)
	uri := url.URL{Scheme: "postgresql", Host: net.JoinHostPort(l.Host, l.Port), Path: l.Name}
	jdbcQuery := url.Values{"user": {l.User}, "password": {password}}
	jdbc := "jdbc:" + uri.String() + "?"
	if mode := sslMode(l); mode != "" {
		jdbcQuery.Set("sslmode", mode)
		uri.RawQuery = "sslmode=" + mode
	}
	jdbc += jdbcQuery.Encode()
	uri.User = url.UserPassword(l.User, password)

	escape := strings.NewReplacer(`\`, `\\`, `:`, `\:`).Replace
	return map[string]string{
		"username": l.User, "user": l.User, "password": password, "host": l.Host, "port": l.Port, "dbname": l.Name,
		"uri": uri.String(), "fqdn-uri": uri.String(), "jdbc-uri": jdbc, "fqdn-jdbc-uri": jdbc,
		"pgpass": strings.Join([]string{escape(l.Host), l.Port, l.Name, l.User, escape(password)}, ":") + "\n",
	}
}

// sslMode is "" with automatic TLS: most drivers then encrypt, and node-postgres, which would verify the
// certificate in any mode but disable, still connects.
func sslMode(l *proto.DatabaseLogin) string {
	switch {
	case l.AutomaticTls:
		return ""
	case l.Tls:
		return "require"
	}
	return "disable"
}
