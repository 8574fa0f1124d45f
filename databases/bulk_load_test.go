package databases

import (
	"strings"
	"testing"

	"kineshim/databases/applications"
	"kineshim/postgres"
	"kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	pb "kineshim/proto"
)

// childFirst breaks a foreign key until its last statement.
const childFirst = `CREATE TABLE parent (id int PRIMARY KEY);
CREATE TABLE child (id int REFERENCES parent);
SET session_replication_role = replica;
INSERT INTO child VALUES (1);
INSERT INTO parent VALUES (1);
`

func (f *fixture) importScript(database, script string) error {
	r := &pb.ImportDatabaseRequest{Name: database, Replace: true}
	_, err := f.Data.Import(f.ctx, r, strings.NewReader(script))
	return err
}

func TestCreate_AllowsAndRevokesBulkLoads(t *testing.T) {
	f := newFixture(t)
	if err := postgres.CheckBulkLoad(f.pg.Major()); err != nil {
		t.Skip(err)
	}
	f.Data.CheckSpace = func() error { return nil }
	f.Data.Disconnect = func([]int) {}
	passwords := map[string]string{
		"shop": f.create(&pb.CreateDatabaseRequest{Name: "shop"}),
		"wiki": f.create(&pb.CreateDatabaseRequest{Name: "wiki"}),
	}
	configured := applications.AllPostgres(f.Data.Applications())
	pgfixture.Check(t, "admit the users", f.pg.Reconfigure(f.ctx, f.pg.Config.Settings, configured))
	run := func(name, sql string) error {
		conn, err := pgsession.Connect(f.ctx, f.pg.Config.SocketDir, f.pg.Config.Port, name, passwords[name], name, nil)
		pgfixture.Check(t, "log in", err)
		defer pgsession.CloseSession(conn)
		return pgsession.Execute(f.ctx, conn, sql)
	}
	const denied = "permission denied to set parameter"
	expectError(t, f.importScript("shop", childFirst), "shimctl database create shop --allow-bulk-load")

	f.create(&pb.CreateDatabaseRequest{Name: "shop", AllowBulkLoad: new(true)})
	f.create(&pb.CreateDatabaseRequest{Name: "shop", Connections: 5})
	pgfixture.Check(t, "import", f.importScript("shop", childFirst))
	pgfixture.Check(t, "turn off foreign keys by default", run("shop", `
		ALTER ROLE shop SET session_replication_role = replica;
		ALTER ROLE shop IN DATABASE shop SET session_replication_role = replica;
		ALTER DATABASE shop SET session_replication_role = replica`))
	pgfixture.Check(t, "insert an orphan", run("shop", `INSERT INTO child VALUES (2)`))
	expectError(t, run("wiki", childFirst), denied)

	f.create(&pb.CreateDatabaseRequest{Name: "shop", AllowBulkLoad: new(false)})
	expectError(t, run("shop", `SET session_replication_role = replica`), denied)
	expectError(t, run("shop", `INSERT INTO child VALUES (3)`), "violates foreign key")

	f.create(&pb.CreateDatabaseRequest{Name: "shop", AllowBulkLoad: new(true)})
	pgfixture.Check(t, "drop", f.drop("shop"))
	f.expect("after the drop", state{entries: "wiki", databases: "wiki", users: "wiki"})
}
