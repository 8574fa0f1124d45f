package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/jackc/pgx/v5/pgconn"
)

// SuperuserDSN returns the connection string for kine's database on the node.
func (c *Cluster) SuperuserDSN(node string) (string, error) {
	b, err := os.ReadFile(filepath.Join(c.DataDir(node), "secrets.json"))
	if err != nil {
		return "", err
	}
	var secrets struct{ Superuser string }
	if err := json.Unmarshal(b, &secrets); err != nil {
		return "", err
	}
	return fmt.Sprintf("host=%s/sock port=%d user=kineshim password=%s dbname=kubernetes sslmode=disable",
		c.DataDir(node), c.Ports(node).Postgres, secrets.Superuser), nil
}

// Query runs a statement in kine's database on the node, as the superuser and without waiting for
// the standby. It returns the first column of the first row as text.
func (c *Cluster) Query(ctx context.Context, node, statement string) (string, error) {
	return c.QueryIn(ctx, node, "kubernetes", statement)
}

// QueryIn is Query in any database.
func (c *Cluster) QueryIn(ctx context.Context, node, database, statement string) (string, error) {
	dsn, err := c.SuperuserDSN(node)
	if err != nil {
		return "", err
	}
	conn, err := pgconn.Connect(ctx, dsn+" synchronous_commit=local dbname="+database)
	if err != nil {
		return "", err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	results, err := conn.Exec(ctx, statement).ReadAll()
	if err != nil || len(results) == 0 || len(results[0].Rows) == 0 {
		return "", err
	}
	return string(results[0].Rows[0][0]), nil
}
