package pgconf_test

import (
	"path/filepath"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	. "kineshim/postgres/pgfixture"
)

// Cloning, following and rewinding each pass paths to PostgreSQL in a different way.
func TestQuote_SpecialCharactersInPaths(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx, func(c *postgres.Config) {
		c.StateDir = filepath.Join(c.StateDir, "my data = [1] #2 %d $HOME; é")
		c.DataDir = filepath.Join(c.StateDir, "pg data")
	})
	FailOverWithTail(t, ctx, a, b)
	Check(t, "rewind", a.Rewind(ctx, nil))
	Check(t, "start a", a.Start(ctx, nil))
	Check(t, "follow", a.Follow(ctx))
	CheckRejoined(t, ctx, a, b)
}

func TestConninfoQuote(t *testing.T) {
	for _, text := range []string{"", "plain", "two words", `it's`, `back\slash\`, `' host=elsewhere '`} {
		cfg, err := pgconn.ParseConfig("host=/tmp sslmode=disable password=" + pgconf.ConninfoQuote(text) + " user=u")
		if err != nil || cfg.Password != text || cfg.User != "u" {
			t.Errorf("%q: %v", text, err)
		}
	}
}
