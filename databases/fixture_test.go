package databases

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"kineshim/databases/appdump"
	"kineshim/databases/applications"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/admin"
	"kineshim/postgres/pgfixture"
	pb "kineshim/proto"
	"kineshim/testkit/testenv"
)

func TestMain(m *testing.M) { pgfixture.Main(m) }

// nodeFile is only parsed: its directory and addresses aren't used.
const nodeFile = `
node: node1
data_dir: /var/lib/kineshim
members:
  node1: {raft: 192.0.2.1:2384, peer: 192.0.2.1:2383, postgres: 192.0.2.1:5433}
  node2: {raft: 192.0.2.2:2384, peer: 192.0.2.2:2383, postgres: 192.0.2.2:5433}
  witness: {raft: 192.0.2.3:2384}
`

const listen = "192.0.2.1:5432"

// fixture is a Primary with a real PostgreSQL and real cluster settings.
type fixture struct {
	*Primary
	faults
	t       *testing.T
	ctx     context.Context
	pg      *pgfixture.Node
	current config.Node
	// rejection is the error of the last reload, if it was about an extension.
	rejection error
}

type faults struct {
	standby, upgrading bool
	// reloadFails keeps stored settings from taking effect, and refusal from being stored.
	reloadFails bool
	refusal     error
}

type noOtherMembers struct{ settings.Network }

func (noOtherMembers) OtherVoters() []record.Member { return nil }

func newFixture(t *testing.T) *fixture {
	file, err := config.ParseNode("node1.yaml", []byte(nodeFile))
	pgfixture.Check(t, "parse the configuration", err)

	f := &fixture{t: t, ctx: pgfixture.Context(t), current: file}
	f.pg = pgfixture.NewNode(t, testenv.Port(t), testenv.Port(t)).WithData(f.ctx)
	f.pg.StartPrimary(f.ctx, 1)

	log := slog.New(slog.DiscardHandler)
	f.Primary = &Primary{
		Data: appdump.Databases{
			Postgres:     f.pg.Server,
			IsPrimary:    func() bool { return !f.standby },
			Upgrading:    func() bool { return f.upgrading },
			ReportLoad:   func() func() { return func() {} },
			Applications: func() []config.Application { return f.current.Applications.Databases },
		},
		Settings: &settings.Server{
			Store: settings.Open(t.TempDir(), "c-1", log), Apply: f.apply,
			Warnings: func() ([]string, bool) { return nil, false },
			Name:     file.Name, Network: noOtherMembers{}, Check: f.check,
			Primary: func() (settings.Version, bool) { return settings.Version{Epoch: 1}, true },
		},
		File:    func() config.Node { return file },
		Current: func() config.Node { return f.current },
		Server:  func() *applications.Server { return new(applications.Server) },
		Log:     log,
	}
	return f
}

func (f *fixture) check(_ context.Context, proposed settings.Snapshot, _ []string) error {
	if f.refusal != nil {
		return f.refusal
	}
	_, unfit := proposed.Override(f.File())
	return unfit[sectionName]
}

// apply stands in for the daemon's reload, which creates the configured databases.
func (f *fixture) apply(context.Context) {
	if f.reloadFails {
		return
	}

	f.current, _ = f.Settings.Store.Snapshot().Override(f.File()) // check has accepted the settings
	f.rejection = nil
	for _, entry := range f.current.Applications.Databases {
		password, err := entry.ReadPassword()
		pgfixture.Check(f.t, "read the password", err)

		err = f.pg.EnsureApplication(f.ctx, applications.Postgres(entry), password)
		if _, rejected := errors.AsType[admin.RejectedExtension](err); rejected {
			f.rejection = errors.Join(f.rejection, err)
		} else {
			pgfixture.Check(f.t, "create "+entry.Name, err)
		}
	}
}

// create returns the user's password.
func (f *fixture) create(r *pb.CreateDatabaseRequest) string {
	f.t.Helper()
	r.Listen = listen
	login, err := f.Create(f.ctx, r)
	pgfixture.Check(f.t, "create "+r.Name, err)
	return string(login.Password)
}

func (f *fixture) drop(name string) error {
	_, err := f.Drop(f.ctx, &pb.DatabaseRequest{Name: name})
	return err
}

// removeEntries removes all databases from the settings, as shimctl config edit can.
func (f *fixture) removeEntries() {
	f.t.Helper()
	_, _, err := f.edit(f.ctx, func(s *section) error {
		s.Databases = nil
		return nil
	})
	pgfixture.Check(f.t, "remove the entries", err)
}

// state has the names in the stored settings and in PostgreSQL, without kineshim's own.
type state struct{ entries, databases, users string }

func (f *fixture) expect(when string, want state) {
	f.t.Helper()
	stored, _ := f.Settings.Store.Snapshot().Override(f.File())
	var entries []string
	for _, entry := range stored.Applications.Databases {
		entries = append(entries, entry.Name)
	}

	// The queries run in Kubernetes' database, so they also fail if that has been dropped.
	got := state{
		entries: strings.Join(entries, " "),
		databases: f.pg.Value(f.ctx, `SELECT string_agg(datname, ' ' ORDER BY datname) FROM pg_database
			WHERE datname !~ '^(postgres|template|`+postgres.Database+`)'`),
		users: f.pg.Value(f.ctx, `SELECT string_agg(rolname, ' ' ORDER BY rolname) FROM pg_roles
			WHERE rolname !~ '^(pg_|kine)'`),
	}
	if got != want {
		f.t.Fatalf("%s: got %+v, want %+v", when, got, want)
	}
}

// expectError identifies an error by a fragment, because these errors have no codes.
func expectError(t *testing.T, err error, fragment string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), fragment) {
		t.Errorf("got error %v, want one with %q", err, fragment)
	}
}
