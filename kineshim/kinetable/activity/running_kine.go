package activity

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/internal/timers"
	"kineshim/kineshim/kinetable/rowname"
	"kineshim/kineshim/kinetable/schema"
)

// ErrKineRuns is returned for a table that a running kine uses.
var ErrKineRuns = errors.New("kine is still running on this table")

const (
	// KineWatchTime is how long other sessions are watched for one of kine's statements. kine polls every
	// second, but on a busy kine with few connections, other statements may have replaced the poll by
	// the next check.
	KineWatchTime = 1500 * time.Millisecond
	// watchEvery is the interval between checks.
	watchEvery = 20 * time.Millisecond
)

// runningKineSQL returns how many other sessions this database has, and those of kine processes as
// JSON, or NULL. All versions since 0.9 are recognized by their statements: they poll for the
// newest rows and the compacted revision (since 0.18 without MAX), and insert. A kine's other
// sessions are those that were opened in the same way. Sessions of kineshim don't count, whichever
// engine it runs. Other applications have databases of their own.
const runningKineSQL = `WITH others AS (
	SELECT pid, application_name, usename, client_addr, state,
		query ~* 'max\((crkv\.)?prev_revision\)|select prev_revision as compact_rev |into +kine\(name, *created' AS kine
	FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid() AND usesysid IS NOT NULL
		AND coalesce(backend_type, 'client backend') = 'client backend' AND application_name NOT LIKE 'kineshim%'
)
SELECT (SELECT count(*) FROM others),
	json_agg(json_build_object('pid', pid, 'application', application_name, 'user', usename, 'state', coalesce(state, '')))
FROM others o WHERE EXISTS (SELECT FROM others k WHERE k.kine AND k.usename = o.usename
	AND k.application_name = o.application_name AND k.client_addr IS NOT DISTINCT FROM o.client_addr)`

// hadByKineSQL returns whether the table is kine's: no engine of ours has ever used it, or kine has
// written the newest row since. kine can write to our table only once it has created its unique
// index again, and it sets none of our columns.
const hadByKineSQL = `SELECT to_regclass('kine') IS NOT NULL, to_regclass('` + schema.StateTable +
	`') IS NULL, to_regclass('` + schema.KineUniqueIndex + `') IS NOT NULL`

const newestByKineSQL = `SELECT NOT EXISTS (SELECT FROM json_each_text(row_to_json(k)) c WHERE c.key LIKE 'ks\_%'
	AND c.value IS NOT NULL)
	FROM kine k WHERE ` + rowname.IsClients + ` ORDER BY id DESC LIMIT 1`

// RefuseRunningKine returns ErrKineRuns if a kine is connected that uses the table. From the
// takeover on, its writes would be refused. Some versions report a refused create as done, so
// clients would lose writes. The check changes nothing and takes no lock, since that alone would
// refuse kine's writes.
func RefuseRunningKine(ctx context.Context, conn *pgx.Conn) error {
	others, found, err := RunningKine(ctx, conn)
	if err != nil || others == 0 {
		return err
	}
	var there, never, indexed, theirs bool
	if err := conn.QueryRow(ctx, hadByKineSQL).Scan(&there, &never, &indexed); err != nil {
		return fmt.Errorf("check whether kine has used the table: %w", err)
	}
	if theirs = there && never; there && !never && indexed {
		err = conn.QueryRow(ctx, newestByKineSQL).Scan(&theirs)
		if err != nil && !errors.Is(err, pgx.ErrNoRows) {
			return fmt.Errorf("check whether kine wrote last: %w", err)
		}
	}
	if !theirs {
		return nil
	}
	for end := time.Now().Add(KineWatchTime); found == nil; {
		if others == 0 || time.Now().After(end) {
			return nil
		}
		if !timers.Sleep(ctx, watchEvery) {
			return ctx.Err()
		}
		if others, found, err = RunningKine(ctx, conn); err != nil {
			return err
		}
	}
	var sessions []Backend
	if err := json.Unmarshal(found, &sessions); err != nil {
		return fmt.Errorf("check whether kine is running: %w", err)
	}
	return fmt.Errorf("%w and could report rejected writes as successful; "+
		"stop it first (k3s with a datastore-endpoint of postgres://, or kine itself); "+
		"kineshim then continues automatically. Its connections: %s",
		ErrKineRuns, Describe(sessions))
}

// RunningKine counts the other sessions, and returns those of running kines as JSON; nil if none is
// found.
func RunningKine(ctx context.Context, conn *pgx.Conn) (others int, found []byte, err error) {
	if err = conn.QueryRow(ctx, runningKineSQL).Scan(&others, &found); err != nil {
		err = fmt.Errorf("check whether kine is running: %w", err)
	}
	return others, found, err
}
