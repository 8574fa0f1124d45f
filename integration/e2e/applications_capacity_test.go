package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

// manyApps is a cluster with the databases app-0, app-1 and so on. The user app-0 also owns app-1.
type manyApps struct {
	*rig
	addresses map[string]string
	password  string
}

func startManyApps(t *testing.T) *manyApps {
	testenv.Long(t, "cluster-test")
	m := &manyApps{addresses: map[string]string{}, password: secretFile(t, "long-password")}
	m.rig, _ = ownCluster(t, func(o *cluster.Options) {
		o.Extra = map[string]string{}
		for _, node := range cluster.DataNodes {
			m.addresses[node] = fmt.Sprintf("127.0.0.1:%d", testenv.Port(t))
			o.Extra[node] = fmt.Sprintf("applications: {listen: ['%s'], accept_plain_text: true}\n", m.addresses[node])
		}
	})
	return m
}

func (*manyApps) user(i int) string {
	if i == 1 {
		return "app-0"
	}
	return fmt.Sprint("app-", i)
}

// section has n databases. more are keys of the last one.
func (m *manyApps) section(n int, more string) string {
	var entries []string
	for i := range n {
		entries = append(entries, fmt.Sprintf("name: app-%d, user: %s, password_file: %s", i, m.user(i), m.password))
	}
	return fmt.Sprintf("applications: {listen: ['%s'], accept_plain_text: true, databases: [{%s, %s}]}",
		m.addresses[cluster.A], strings.Join(entries, "}, {"), more)
}

// connect returns a session in which the statement has succeeded.
func (m *manyApps) connect(t *testing.T, i int, sql string) (conn *pgx.Conn) {
	t.Helper()
	url := fmt.Sprintf("postgres://%s:long-password@%s/app-%d?sslmode=disable", m.user(i), m.addresses[m.primary(t)], i)
	m.eventually(t, url+": "+sql, func(ctx context.Context) (err error) {
		if conn, err = pgx.Connect(ctx, url); err != nil {
			return err
		}
		if _, err = conn.Exec(ctx, sql); err != nil {
			conn.Close(ctx)
		}
		return err
	})
	t.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}

func (m *manyApps) expect(t *testing.T, i int, condition string) {
	t.Helper()
	must(t, m.connect(t, i, "DO $$ BEGIN ASSERT "+condition+"; END $$").Close(t.Context()))
}

func (m *manyApps) waitPrinted(t *testing.T, node string, parts ...string) {
	t.Helper()
	m.eventually(t, "the status on "+node, func(ctx context.Context) error {
		return prints(m.shimctlCommand(ctx, node, "status"), 0, parts...)
	})
}

func (m *manyApps) waitApplied(t *testing.T) {
	t.Helper()
	m.waitArmed(t)

	m.reports(t, m.primary(t), func(s *proto.StatusResponse) (why string) {
		for _, node := range cluster.Nodes {
			why += cluster.Passing(healthcode.SettingsUnapplied, m.Name(node))(s)
		}
		for _, node := range cluster.DataNodes {
			why += cluster.Passing(healthcode.RestartNeeded, m.Name(node))(s)
		}
		return why
	})
}

func (m *manyApps) restartInOrder(t *testing.T, nodes ...string) {
	t.Helper()
	for _, node := range nodes {
		must(t, m.Stop(t.Context(), node))
		m.start(t, node)
		m.waitArmed(t)
	}
}

func TestApplications_TenDatabasesFit(t *testing.T) {
	m := startManyApps(t)
	ctx := t.Context()
	m.setSettings(t, cluster.A, m.section(3, ""), 0, "a: up to date", "b: up to date")
	m.waitApplied(t)
	first := m.connect(t, 0, "")
	m.setSettings(t, cluster.B, m.section(10, ""), 0, "Changed applications")
	for i := range 10 {
		m.connect(t, i, "CREATE TABLE IF NOT EXISTS t (n int PRIMARY KEY); INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING")
	}
	must(t, first.Ping(ctx))
	const limit = "(SELECT rolconnlimit FROM pg_roles WHERE rolname = user)"
	m.expect(t, 1, limit+" = 40")
	m.expect(t, 9, limit+" = 10")
	m.waitPrinted(t, cluster.A, "from 200 to 470", "sudo shimctl maintenance restart")
	must(t, prints(m.shimctlCommand(ctx, cluster.A, "wait"), 0))
	m.restartInOrder(t, cluster.B)
	must(t, first.Ping(ctx))
	m.restartInOrder(t, cluster.A)
	allWork := func() {
		t.Helper()
		for i := range 10 {
			m.expect(t, i, "EXISTS (TABLE t) AND current_setting('max_connections') = '470' AND "+limit+" >= 20")
		}
	}
	m.waitApplied(t)
	allWork()
	var sessions []*pgx.Conn
	for i := range 200 {
		sessions = append(sessions, m.connect(t, i%10, ""))
	}
	for _, conn := range sessions {
		must(t, conn.Close(ctx))
	}

	must(t, m.KillNode(cluster.A))
	must(t, os.RemoveAll(m.DataDir(cluster.A)))
	m.replace(t, cluster.A, true)
	m.waitApplied(t)
	must(t, m.KillNode(cluster.B))
	allWork()
	m.start(t, cluster.B)
	m.waitArmed(t)

	result, err := m.upgrade(ctx, cluster.B, targetMajor(t, m.rig), func(string) {})
	if err != nil || !result.GetDone() {
		t.Fatal(result, err)
	}
	m.waitApplied(t)
	allWork()
	m.verify(t)

	to := sharedDir(t)
	out, err := m.shimctlCommand(ctx, cluster.A, "backup", "setup", to, "--same-disk").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	key := filepath.Join(sharedDir(t), "key")
	must(t, os.WriteFile(key, regexp.MustCompile(`AGE-SECRET-KEY-1\w+`).Find(out), 0o644))
	t.Setenv("PATH", fmt.Sprintf("/usr/lib/postgresql/%d/bin:%s", targetMajor(t, m.rig), os.Getenv("PATH")))
	must(t, m.Abandon())
	// Both new servers get one listen address, so the standby lacks its port, and they are never armed.
	m.rig = newRig(t, func(o *cluster.Options) {
		o.Network = cluster.Loopback()
		o.InitFlags = []string{"--from", to, "--recovery-key-file", key}
	})
	t.Cleanup(m.destroy)
	for i := range 10 {
		m.expect(t, i, "EXISTS (TABLE t)")
	}
	must(t, m.Stop(ctx, cluster.B))
	must(t, m.Stop(ctx, cluster.A))
	m.start(t, cluster.A)
	allWork()
}

func TestApplications_RefusalsAndRemedies(t *testing.T) {
	m := startManyApps(t)
	ctx := t.Context()
	const none = "accept_plain_text: true}"
	one := "accept_plain_text: true, databases: [{name: own, password_file: " + m.password + "}]}"
	m.reload(t, cluster.A, none, one, 0)
	for _, node := range cluster.DataNodes {
		m.waitPrinted(t, node, "b: lacks settings", "applications.databases: own")
	}
	m.reload(t, cluster.B, none, one, 0)
	m.waitApplied(t)

	m.setSettings(t, cluster.A, m.section(3, ""), 0)
	kept := m.connect(t, 0, "")
	removed := m.connect(t, 2, "")
	m.setSettings(t, cluster.B, strings.Replace(m.section(3, ""), m.password, secretFile(t, "another one"), 1), 1,
		"the same password_file")
	m.setSettings(t, cluster.B, m.section(3, "connections: 461"), 1, "max_connections 1072")
	m.setSettings(t, cluster.B, m.section(3, "locale: C"), 1, "shimctl database drop app-2")
	m.setSettings(t, cluster.A, m.section(2, ""), 0)
	if removed.Ping(ctx) == nil {
		t.Error("a removed database is still connected")
	}
	m.setSettings(t, cluster.A, m.section(3, "locale: C"), 1, "shimctl database drop app-2")
	must(t, prints(m.shimctlCommand(ctx, cluster.A, "database", "drop", "app-2", "--yes"), 0))
	m.setSettings(t, cluster.A, m.section(3, "locale: C"), 0)
	m.expect(t, 2, "(SELECT datctype = 'C' FROM pg_database WHERE datname = current_database())")
	m.setSettings(t, cluster.A, m.section(2, ""), 0)
	m.setSettings(t, cluster.A, m.section(4, "locale: C.utf-8"), 0, "a: up to date")
	m.setSettings(t, cluster.A, m.section(4, "locale: C.UTF8"), 0, "a: up to date")
	must(t, kept.Ping(ctx))

	m.restartInOrder(t, cluster.A, cluster.B) // the wrong order
	m.waitApplied(t)
	m.expect(t, 3, "current_setting('max_connections') = '230'")

	// Without a failover, the primary gets the larger value first.
	m.setSettings(t, cluster.A, m.section(3, "connections: 60"), 0)
	must(t, prints(m.shimctlCommand(ctx, cluster.A, "pause"), 0))
	must(t, m.KillPostgres(cluster.A))
	m.expect(t, 0, "current_setting('max_connections') = '270'")
	must(t, prints(m.shimctlCommand(ctx, cluster.A, "resume"), 0))
	m.waitApplied(t)

	for _, node := range cluster.DataNodes {
		m.reload(t, node, "log:", "postgres: {settings: {max_connections: 1072}}\nlog:", 0)
	}
	m.restartInOrder(t, cluster.B, cluster.A)
	m.setSettings(t, cluster.B, m.section(3, "connections: 461"), 0)
	m.waitApplied(t)
}

func TestApplications_UnfitStandbyIsNotArmed(t *testing.T) {
	m := startManyApps(t)
	// The section's address conflicts with the standby's status page, once its file no longer overrides it.
	page := strings.TrimPrefix(m.HTTPURL(cluster.B), "http://")
	m.setSettings(t, cluster.A, strings.Replace(m.section(1, ""), m.addresses[cluster.A], page, 1), 0)
	m.reload(t, cluster.B, "applications:", "#applications:", 1, "conflicts with the cluster settings")
	must(t, m.Stop(t.Context(), cluster.B))
	m.start(t, cluster.B)
	ctx, cancel := context.WithTimeout(t.Context(), checkWithin)
	defer cancel()
	must(t, m.WaitStatus(ctx, cluster.A, "the cause is named", func(s *proto.StatusResponse) string {
		if why := fmt.Sprint(s.GetNotArmed()); !strings.Contains(why, "applications don't fit") {
			return why
		}
		return ""
	}))
	m.reload(t, cluster.B, "#applications:", "applications:", 0)
	m.waitApplied(t)
}
