package admin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/failover/postgres"
	"kineshim/failover/postgres/pgsession"
)

// tempShare limits the temporary files of one process to 1/tempShare of the disk.
const tempShare = 10

// limitTempFiles sets the role's limit, which it can't change, unless the operator has set one for all.
func (ad *Admin) limitTempFiles(ctx context.Context, conn *pgconn.PgConn, user string) error {
	configured, err := queryExists(ctx, conn,
		`SELECT to_json(source = 'configuration file') FROM pg_settings WHERE name = '%s'`, "temp_file_limit")
	if err != nil {
		return err
	}
	usage, err := ad.dir.Space(ad.cfg.DataDir)
	if err != nil {
		return err
	}
	kilobytes := fmt.Sprint(min(usage.Total/tempShare>>10, math.MaxInt32))
	if configured || usage.Total == 0 {
		kilobytes = "DEFAULT"
	}
	return pgsession.Execute(ctx, conn, fmt.Sprintf(`ALTER ROLE "%s" SET temp_file_limit = %s`, user, kilobytes))
}

// DatabaseUsage is how an application's database uses the disk.
type DatabaseUsage struct {
	Name string
	// Bytes doesn't include TempBytes, the size of the temporary files of the sessions in Spilling.
	Bytes, TempBytes int64
	// Spilling and Writing are sessions' process IDs. The latter run a long statement, and have written.
	Spilling, Writing []int
	// Sessions maps each process, including parallel workers, to its session.
	Sessions map[int]int
}

const usageQuery = `SELECT coalesce(json_agg(u ORDER BY bytes DESC NULLS LAST), '[]') FROM (
	SELECT datname AS name, pg_database_size(oid) AS bytes,
		ARRAY(SELECT pid FROM pg_stat_activity WHERE datid = d.oid AND state = 'active' AND backend_xid IS NOT NULL
			AND wait_event IS DISTINCT FROM 'SyncRep' AND query_start < now() - interval '250ms') AS writing,
		(SELECT json_object_agg(pid, coalesce(leader_pid, pid)) FROM pg_stat_activity WHERE datid = d.oid) AS sessions
	FROM pg_database d WHERE datname NOT IN ('template0', 'template1', 'postgres', '` + postgres.Database + `')) u`

// DatabaseUsages measures the applications' databases. The largest comes first.
func (ad *Admin) DatabaseUsages(ctx context.Context) (all []DatabaseUsage, err error) {
	temp, err := ad.TempFiles()
	if err != nil {
		return nil, fmt.Errorf("measure temporary files: %w", err)
	}
	err = ad.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		_, err := pgsession.QueryJSON(ctx, conn, usageQuery, &all)
		return err
	})
	for i, d := range all {
		for pid, session := range d.Sessions {
			if temp[pid] > 0 {
				all[i].TempBytes += temp[pid]
				all[i].Spilling = append(all[i].Spilling, session)
			}
		}
	}
	return all, err
}

// TempFiles returns the size of the temporary files by process ID. pg_ls_tmpdir would miss the
// directories that parallel workers share.
func (ad *Admin) TempFiles() (map[int]int64, error) {
	bytes := map[int]int64{}
	dir := os.DirFS(filepath.Join(ad.cfg.DataDir, "base", "pgsql_tmp"))
	err := fs.WalkDir(dir, ".", func(path string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if errors.Is(err, fs.ErrNotExist) { // the statement has ended
			return nil
		}
		if err != nil {
			return err
		}
		var pid int
		if _, err := fmt.Sscanf(path, "pgsql_tmp%d.", &pid); err == nil {
			bytes[pid] += info.Size()
		}
		return nil
	})
	return bytes, err
}
