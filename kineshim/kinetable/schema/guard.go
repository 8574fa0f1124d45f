package schema

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5"
)

// The guard is a trigger on kine's table that makes PostgreSQL itself prevent concurrent writers.
//
// The engine's session holds the engine lock, an exclusive advisory lock, for its whole lifetime.
// PostgreSQL releases the lock when the session ends, however that happens. Anyone else's statement
// passes if it gets the lock in shared mode, which it keeps to the end of its transaction. So an
// engine that takes over waits for current writers.
//
// An attempt to get the lock also fails while another session waits for it. So the engine's own
// session must not try. It is admitted by a setting that it enables once it has the lock. The
// engine's other sessions are admitted while the session lock is held: the engine's session holds
// that too, and they know its number. They are locked out as soon as that session ends, so an old
// engine's remaining sessions can't write alongside a new one.
//
// An engine drops kine's indexes. A kine that kept running creates them again only when it
// restarts, and without the unique index it wouldn't notice lost races. So kine can't insert until
// that index exists.
//
// BUG(guard): a kine that starts while an engine serves creates its indexes again, and reads. The
// indexes slow down the engine's writes until the next takeover, which takes them as a sign that
// kine has shown row IDs as revisions.
const (
	// EngineLock is the key of the engine lock. pg_locks shows its upper and lower 32 bits, which
	// spell "kineshim".
	EngineLock      int64 = engineLockClass<<32 | engineLockObject
	engineLockClass       = 0x6b696e65
	// engineLockObject is the lower half.
	engineLockObject = 0x7368696d
	// SessionLockClass and the session's number are the keys of the session lock.
	SessionLockClass = 0x6b73696d
	// SessionSetting tells the guard which engine a session belongs to.
	SessionSetting = "kineshim.session"
	// WriterSetting is on in the session that holds the engine lock.
	WriterSetting = "kineshim.writer"
	// guardName is the name of the trigger and its function.
	guardName = "kineshim_guard"
	// guardEvents are the trigger's events as in pg_trigger.tgtype: BEFORE INSERT, DELETE, UPDATE,
	// TRUNCATE, per statement.
	guardEvents = 2 | 4 | 8 | 16 | 32
	// GuardRefusal is the SQLSTATE object_in_use.
	GuardRefusal = "55006"
)

// IsEngineLock selects this database's engine lock in pg_locks.
var IsEngineLock = fmt.Sprintf("locktype = 'advisory' AND objsubid = 1 AND classid = %d AND objid = %d AND "+
	"database = (SELECT oid FROM pg_database WHERE datname = current_database())", engineLockClass, engineLockObject)

// guardSource is the function's body. It runs once for each writing statement, so the most frequent
// case comes first. Functions are qualified because the caller's search_path may be anything. The
// text is stored in the database and compared at each takeover, so changing it would make failovers
// between versions lock the table.
var guardSource = fmt.Sprintf(`
DECLARE
	own text;
	holder text;
BEGIN
	IF pg_catalog.current_setting('%[7]s', true) = 'on' THEN
		RETURN NULL;
	END IF;
	own := pg_catalog.current_setting('%[1]s', true);
	IF pg_catalog.pg_try_advisory_xact_lock_shared(%[2]d) THEN
		-- Nobody serves the table.`+ // released
	`
		IF TG_OP <> 'INSERT' OR own <> ''
			OR pg_catalog.to_regclass(pg_catalog.quote_ident(TG_TABLE_SCHEMA) || '.%[3]s') IS NOT NULL THEN
			RETURN NULL;
		END IF;
		RAISE EXCEPTION 'kineshim has served this table: kine must be restarted before it can write to it'
			USING ERRCODE = '%[4]s', DETAIL = 'The index %[3]s, by which kine notices lost races, is missing.',
			HINT = 'kine makes the index when it starts. Restart kine, or k3s if kine runs in it.';
	END IF;
	IF own <> '' AND NOT pg_catalog.pg_try_advisory_xact_lock_shared(%[5]d, own::integer) THEN
		RETURN NULL; -- The engine that this session belongs to lives.
	END IF;
	SELECT pg_catalog.format('pid %%s, application_name %%L', l.pid, a.application_name) INTO holder
		FROM pg_catalog.pg_locks l LEFT JOIN pg_catalog.pg_stat_activity a USING (pid)
		WHERE %[6]s ORDER BY l.granted DESC, l.mode LIMIT 1;
	RAISE EXCEPTION 'kineshim serves this table: nobody else can write to it'
		USING ERRCODE = '%[4]s', DETAIL = 'Served by ' || coalesce(holder, 'an engine that has just ended') || '.',
		HINT = 'Use kineshim''s endpoint. To go back to kine, stop kineshim first, then start kine.';
END
`, SessionSetting, EngineLock, KineUniqueIndex, GuardRefusal, SessionLockClass, IsEngineLock, WriterSetting)

// guardStatements returns the statements that install or refresh the guard. ALWAYS makes it fire in
// replicating sessions, too.
func guardStatements(function, table string) []string {
	return []string{
		fmt.Sprintf("CREATE OR REPLACE FUNCTION %s() RETURNS trigger LANGUAGE plpgsql AS %s", function, Quote(guardSource)),
		fmt.Sprintf("DROP TRIGGER IF EXISTS %s ON %s", guardName, table),
		fmt.Sprintf("CREATE TRIGGER %s BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON %s "+
			"FOR EACH STATEMENT EXECUTE FUNCTION %s()", guardName, table, function),
		fmt.Sprintf("ALTER TABLE %s ENABLE ALWAYS TRIGGER %s", table, guardName),
	}
}

// OwnSession gives all sessions of an engine a common number, by which the guard recognizes them.
// Call it once for each Store, on the config that all its connections copy.
func OwnSession(config *pgx.ConnConfig) {
	if config.RuntimeParams == nil {
		config.RuntimeParams = map[string]string{}
	}
	if config.RuntimeParams["application_name"] == "" {
		config.RuntimeParams["application_name"] = "kineshim_engine"
	}
	var b [4]byte
	_, _ = rand.Read(b[:]) // never returns an error
	config.RuntimeParams[SessionSetting] = strconv.Itoa(int(binary.BigEndian.Uint32(b[:])>>2) + 1)
}
