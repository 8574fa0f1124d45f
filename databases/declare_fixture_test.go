package databases

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"kineshim/databases/appdump"
	"kineshim/databases/applications"
	"kineshim/databases/declared"
	"kineshim/databases/declared/declaredtest"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/internal/record"
	"kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	pb "kineshim/proto"
	"kineshim/testkit/testenv"
)

// pair is two servers with real cluster settings, and a fake Kubernetes. They share one PostgreSQL, as
// synchronous replication makes them.
type pair struct {
	pb.DatabasesClient // only Declare is implemented
	t                  *testing.T
	ctx                context.Context
	pg                 *pgfixture.Node
	api                *declaredtest.API
	file               config.Node
	log                *os.File
	servers            [2]*pairServer
	// epoch also selects the primary.
	epoch uint64
	// step, if set, is called between any two effects.
	step atomic.Pointer[func()]

	mu sync.Mutex
	// outcomes are by the entry's text. Provisioning them only once keeps the tests quick.
	outcomes map[string]error
}

type pairServer struct {
	*Primary
	pair    *pair
	index   uint64
	dir     string
	down    atomic.Bool
	current atomic.Pointer[config.Node]
	// applied counts the changes of the settings.
	applied atomic.Int32
}

var errDown = errors.New("the server is down")

func newPair(t *testing.T) *pair {
	p := &pair{t: t, ctx: t.Context(), api: declaredtest.New(t), outcomes: map[string]error{}, epoch: 2}
	var err error
	p.file, err = config.ParseNode("node1.yaml", []byte(nodeFile))
	p.must(err)
	p.log, err = os.Create(filepath.Join(t.TempDir(), "log"))
	p.must(err)
	t.Cleanup(func() { p.log.Close() })

	p.pg = pgfixture.NewNode(t, testenv.Port(t), testenv.Port(t)).WithData(p.ctx)
	p.pg.StartPrimary(p.ctx, 1)
	p.api.Intercept = func(*http.Request) *apierrors.StatusError {
		p.takeStep()
		return nil
	}
	p.boot(0, t.TempDir())
	p.boot(1, t.TempDir())
	return p
}

func (p *pair) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *pair) takeStep() {
	if step := p.step.Load(); step != nil {
		(*step)()
	}
}

func (p *pair) primary() *pairServer { return p.servers[p.epoch%2] }
func (p *pair) standby() *pairServer { return p.servers[1-p.epoch%2] }

// boot replaces a server with one that only has what is in its directory.
func (p *pair) boot(index uint64, dir string) {
	s := &pairServer{pair: p, index: index, dir: dir}
	log := slog.New(slog.NewTextHandler(p.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	current := func() config.Node { return *s.current.Load() }
	s.Primary = &Primary{
		Data: appdump.Databases{
			Postgres: p.pg.Server, IsPrimary: s.isPrimary, Upgrading: func() bool { return false },
			Applications: func() []config.Application { return current().Applications.Databases },
		},
		Settings: &settings.Server{
			Store: settings.Open(dir, "c-1", log), Apply: s.apply, Warnings: func() ([]string, bool) { return nil, false },
			Name: fmt.Sprint("node", index+1), Network: s,
			Primary: func() (settings.Version, bool) { return settings.Version{Epoch: p.epoch}, s.isPrimary() },
			Check: func(_ context.Context, proposed settings.Snapshot, _ []string) error {
				cfg, unfit := proposed.Override(p.file)
				return errors.Join(unfit[sectionName], applications.Validate(cfg).Report("", func(string) {}))
			},
			NewForm: func(stored settings.Snapshot) string {
				cfg, _ := stored.Override(p.file) // Check refuses what doesn't fit
				return applications.NewForm(cfg)
			},
		},
		File: func() config.Node { return p.file }, Current: current, Log: log,
		Server: func() *applications.Server { return new(applications.Server) },
	}
	p.servers[index] = s
	s.apply(p.ctx)
}

// restart brings a server back, and lets the two exchange their settings.
func (p *pair) restart(s *pairServer) {
	p.boot(s.index, s.dir)
	p.servers[s.index].Settings.Outcome(p.ctx)
}

func (p *pair) failOver() {
	p.primary().down.Store(true)
	p.epoch++
	p.primary().apply(p.ctx)
}

func (s *pairServer) isPrimary() bool { return !s.down.Load() && s.pair.epoch%2 == s.index }

func (s *pairServer) OtherVoters() []record.Member {
	return []record.Member{{Name: "other", ServerID: "other", Role: record.Data}}
}

func (s *pairServer) ExchangeSettings(_ context.Context, _ record.Member, request []byte) ([]byte, error) {
	s.pair.takeStep()
	other := s.pair.servers[1-s.index]
	if s.down.Load() || other.down.Load() {
		return nil, errDown
	}
	return other.Settings.Answer("other", request), nil
}

// apply stands in for the daemon's reload.
func (s *pairServer) apply(context.Context) {
	p := s.pair
	cfg, _ := s.Settings.Store.Snapshot().Override(p.file) // Check has accepted them
	s.current.Store(&cfg)
	s.applied.Add(1)
	p.takeStep()

	p.mu.Lock()
	defer p.mu.Unlock()
	for _, entry := range cfg.Applications.Databases {
		if outcome, done := p.outcomes[textOf(entry)]; done && outcome == nil || !s.isPrimary() {
			continue
		}
		password, err := entry.ReadPassword()
		if err == nil {
			err = p.pg.EnsureApplication(p.ctx, applications.Postgres(entry), password)
		}
		for text := range p.outcomes {
			if strings.HasPrefix(text, entry.Name+" ") {
				delete(p.outcomes, text)
			}
		}
		p.outcomes[textOf(entry)] = err
		p.takeStep()
	}
}

func textOf(entry config.Application) string {
	return fmt.Sprintln(entry.Name, filepath.Base(entry.PasswordFile), entry.Extensions)
}

func (p *pair) outcomeOf(entry config.Application) (bool, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	err, done := p.outcomes[textOf(entry)]
	return done, err
}

// Declare implements pb.DatabasesClient.
func (p *pair) Declare(
	ctx context.Context, r *pb.DeclareDatabaseRequest, _ ...grpc.CallOption,
) (*pb.DeclareDatabaseResponse, error) {
	s := p.primary()
	answer, err := s.declare(ctx, r, p.outcomeOf)
	p.takeStep()
	if s.down.Load() {
		return nil, errDown
	}
	return answer, err
}

// runJob logs its error, as the unit does.
func (p *pair) runJob(ctx context.Context) (settled bool) {
	settled, err := declared.Handler{Admin: p.api.Client, Databases: p}.HandleAll(ctx, p.primary().permission())
	if err != nil {
		fmt.Fprintln(p.log, err)
	}
	return settled && err == nil
}

// request puts a labeled Secret, runs the job, and checks the Secret's Event.
func (p *pair) request(want, ref string, settings ...string) {
	p.t.Helper()
	p.api.Put(declaredtest.Request(ref, settings...))
	p.expectEvent(ref, want)
}

func (p *pair) expectEvent(ref, want string) {
	p.t.Helper()
	if !p.runJob(p.ctx) {
		p.t.Fatalf("the job hasn't settled:\n%s", p.logged())
	}
	if got := p.api.Events()[ref]; !strings.Contains(got, want) || strings.Count(got, "\n") != 1 {
		p.t.Errorf("%s has the Events %q, want one with %q", ref, got, want)
	}
}

// expectIdle checks that another run changes nothing, and returns how often it reads from Kubernetes.
func (p *pair) expectIdle() (reads int) {
	p.t.Helper()
	p.api.TakeCounts()
	before := p.primary().applied.Load()
	settled := p.runJob(p.ctx)
	reads, writes := p.api.TakeCounts()
	if changes := p.primary().applied.Load() - before; !settled || writes > 0 || changes > 0 {
		p.t.Errorf("an idle run has settled: %t, with %d writes and %d changes of the settings", settled, writes, changes)
	}
	return reads
}

func (p *pair) logged() string {
	text, err := os.ReadFile(p.log.Name())
	p.must(err)
	return string(text)
}

func (p *pair) allow(namespaces ...string) {
	p.t.Helper()
	_, err := p.primary().Permit(p.ctx, &pb.PermitDatabasesRequest{Namespaces: namespaces, Listen: listen})
	p.must(err)
}

// create is root's, and returns the password.
func (p *pair) create(r *pb.CreateDatabaseRequest) (string, error) {
	r.Listen = listen
	login, err := p.primary().Create(p.ctx, r)
	return string(login.GetPassword()), err
}

// configSet is shimctl config set --yes. The file /pw has rootPassword.
func (p *pair) configSet(on *pairServer, text string) error {
	change := settings.Change{YAML: []byte(text), Files: map[string][]byte{"/pw": []byte(rootPassword)}}
	_, err := on.Settings.Edit(p.ctx, settings.Edit{Change: change, File: p.file})
	return err
}

const rootPassword = "root's own password"

// query logs in with a Secret's credentials, and returns the statement's first value.
func (p *pair) query(ref, sql string) (string, error) {
	s := p.api.Secrets()[ref]
	if s == nil {
		return "", fmt.Errorf("there is no Secret %s", ref)
	}
	return p.queryAs(string(s.Data["username"]), string(s.Data["password"]), string(s.Data["dbname"]), sql)
}

func (p *pair) queryAs(user, password, database, sql string) (string, error) {
	admitted := applications.AllPostgres(p.primary().Current().Applications.Databases)
	p.must(p.pg.Reconfigure(p.ctx, p.pg.Config.Settings, admitted))
	conn, err := pgsession.Connect(p.ctx, p.pg.Config.SocketDir, p.pg.Config.Port, user, password, database, nil)
	if err != nil {
		return "", err
	}
	defer pgsession.CloseSession(conn)
	results, err := conn.Exec(p.ctx, sql).ReadAll()
	if err != nil || len(results[0].Rows) == 0 {
		return "", err
	}
	return string(results[0].Rows[0][0]), nil
}

func (p *pair) expectQuery(ref, sql, want string) {
	p.t.Helper()
	if got, err := p.query(ref, sql); got != want || err != nil {
		p.t.Errorf("%s with %s = %q, %v; want %q", sql, ref, got, err, want)
	}
}

func (p *pair) expectNoSecret(ref string) {
	p.t.Helper()
	if p.api.Secrets()[ref] != nil {
		p.t.Errorf("the Secret %s exists", ref)
	}
}
