package dbfaults

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"kineshim/testkit/pgtest"
)

// saysWhy must be in the refusal to start an engine; noDatabase is all that the refusal can say
// while the server starts.
var (
	saysWhy    = regexp.MustCompile(`(?i)standby|recovery|read-only`)
	noDatabase = regexp.MustCompile(`failed to connect`)
)

const (
	// demotions is how often each database is demoted.
	demotions = 2
	// demotedFor and servingFor are how long it stays demoted, and how long it serves in between.
	demotedFor = 800 * time.Millisecond
	servingFor = 300 * time.Millisecond
	// demotionDelay is the time for the demotion to take effect in all sessions.
	demotionDelay = 50 * time.Millisecond
)

// demotion is a way to make a database read-only.
type demotion struct {
	demote, restore func(r *rig)
	// absolute: nothing at all can be written meanwhile.
	absolute bool
	// refusesStart: engines don't even start.
	refusesStart bool
}

// tryDemotion makes owners write while the database is demoted and restored.
func tryDemotion(t *testing.T, r *rig, d demotion) {
	rng := random(t)
	c := r.client()
	from := current(t, c) + 1
	k := r.keep()
	o := r.own(rng, writers)
	o.run()
	defer o.stop()
	var meanwhile, refusals int64
	for range demotions {
		time.Sleep(servingFor)
		k.wait()
		k.takeRefusals()
		d.demote(r)
		time.Sleep(demotionDelay)
		demoted, refusedBefore := time.Now(), o.writes.refused.Load()+o.idle.refused.Load()
		time.Sleep(demotedFor)
		why := k.takeRefusals()
		reasoned := func() bool { return len(why) > 0 && saysWhy.MatchString(why[len(why)-1].Error()) }
		for deadline := time.Now().Add(recoverTimeout); d.refusesStart && !reasoned() &&
			time.Now().Before(deadline); time.Sleep(retryPause) {
			why = append(why, k.takeRefusals()...) // while the server starts, there is no other reason
		}
		written := time.Unix(0, o.writes.newest.Load()).After(demoted)
		meanwhile += o.writes.refused.Load() + o.idle.refused.Load() - refusedBefore
		d.restore(r)
		refusals += int64(len(why))
		if d.absolute && written {
			t.Error("a write that started while the database was not writable was acknowledged")
		}
		for text := range strings.SplitSeq(texts(why), "\n\t") {
			if text != "" && !saysWhy.MatchString(text) && !noDatabase.MatchString(text) {
				t.Errorf("an engine failed to start without a reason: %s", text)
			}
		}
		if d.refusesStart && !reasoned() {
			t.Error("the engine started, or failed for another reason")
		}
		if len(why) > 0 {
			t.Logf("%d engine starts were refused: %s", len(why), texts(why))
		}
		time.Sleep(10 * retryPause)
		k.wait()
	}
	time.Sleep(servingFor)
	o.stop()
	k.wait()
	k.stop()
	o.verify(t, c, from)
	t.Log(o)
	t.Logf("%d requests and %d engine starts were refused while the database was not writable", meanwhile, refusals)
	if d.absolute && meanwhile < 10*demotions || o.writes.answered.Load() < 50 {
		t.Error("too little coverage")
	}
}

// A primary comes back as a standby.
func TestStandby_NoFalseResponse(t *testing.T) {
	needPostgres(t)
	pg := pgtest.New(t)
	r := start(t, options{pg: pg})
	tryDemotion(t, r, demotion{
		absolute: true, refusesStart: true,
		demote: func(r *rig) {
			pg.Kill()
			if err := os.WriteFile(filepath.Join(pg.Dir, "data", "standby.signal"), nil, 0o644); err != nil {
				t.Fatal(err)
			}
			if err := pg.Resume(); err != nil {
				t.Fatal(err)
			}
			r.reconnect()
		},
		restore: func(r *rig) { r.sql("SELECT pg_promote()") },
	})
}

// The database's sessions are read-only by default. An engine that overrides this may write, but
// then its responses must be correct.
func TestReadOnlyDatabase_NoFalseResponse(t *testing.T) {
	needPostgres(t)
	r := start(t, options{})
	tryDemotion(t, r, demotion{
		refusesStart: usesKine(),
		demote: func(r *rig) {
			r.sql("ALTER DATABASE " + r.host.Database + " SET default_transaction_read_only = on")
			r.terminate()
		},
		restore: func(r *rig) {
			r.sql("ALTER DATABASE " + r.host.Database + " RESET default_transaction_read_only")
			r.terminate()
		},
	})
}

// The database is alive and refuses every write.
func TestRefusedWrites_NoFalseResponse(t *testing.T) {
	needPostgres(t)
	r := start(t, options{})
	admin := r.pg.Admin(t, r.host.Database)
	sql := func(statement string) {
		t.Helper()
		ctx, cancel := call()
		defer cancel()
		if _, err := admin.Exec(ctx, statement); err != nil {
			t.Fatal(err)
		}
	}
	tryDemotion(t, r, demotion{
		absolute: true,
		demote:   func(r *rig) { sql("REVOKE INSERT, UPDATE, DELETE ON kine FROM " + pgtest.Role) },
		restore:  func(r *rig) { sql("GRANT INSERT, UPDATE, DELETE ON kine TO " + pgtest.Role) },
	})
}
