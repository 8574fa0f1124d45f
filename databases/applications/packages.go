package applications

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/damage"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/timers"
	"kineshim/postgres"
	"kineshim/postgres/pgserver"
)

const (
	// packagesEvery is the interval of checks, and the limit for a session in one.
	packagesEvery = 5 * time.Second
	// inspectEvery is the interval at which a check also opens a session in each database.
	inspectEvery = time.Minute
)

// Packages checks that this server has the locales and extensions of the applications' databases, and
// notices updates of PostgreSQL's packages.
type Packages struct {
	Node     string
	Postgres *pgserver.Server

	last     atomic.Pointer[health.Condition]
	replaced atomic.Pointer[replacedFiles]
	updates  atomic.Pointer[extensionUpdates]
}

// contents is what a database needs according to its catalog. Its owner or a restore may have added to its entry.
type contents struct {
	at         time.Time
	extensions []string
	// updates has NAME@VERSION for the extensions whose package is newer, if updatesKnown.
	updates      []string
	updatesKnown bool
	// localeError is why PostgreSQL refuses sessions; "": it doesn't.
	localeError string
}

// Condition returns the last result. It doesn't block.
func (p *Packages) Condition() health.Condition {
	if c := p.last.Load(); c != nil {
		return *c
	}
	return health.Unsure(healthcode.PackageMissing, p.Node, nil)
}

// Run checks until ctx is canceled.
func (p *Packages) Run(ctx context.Context) {
	known := map[string]contents{}
	for ok := true; ok; ok = timers.Sleep(ctx, packagesEvery) {
		p.check(ctx, known)
	}
}

// check updates the results, and what is known about each database.
func (p *Packages) check(ctx context.Context, known map[string]contents) {
	c := health.Fail(healthcode.PackageMissing, p.Node, nil).Say("%s lacks a locale or an extension that a database needs.", p.Node).
		Do("on " + p.Node + ", install what is missing. Until then, that database fails while it is the primary")
	if program := p.searchReplaced().uninstalled; program != "" {
		c = health.Fail(healthcode.PackageMissing, p.Node, nil).Say("PostgreSQL on %s is running, but no longer installed.", p.Node).
			Because(p.Node + ": " + program + " is missing").
			Do("on " + p.Node + ", install that version of PostgreSQL again before any restart")
	}

	var updates extensionUpdates
	for _, a := range p.Postgres.Conf.Applications() {
		has := p.inspect(ctx, a.Database, known[a.Database])
		known[a.Database] = has

		updates.add(a.Database, has)
		for _, err := range p.missing(ctx, a, has) {
			c = c.Because(p.Node + ": " + err.Error())
		}
	}

	p.updates.Store(&updates)
	p.last.Store(new(c.PassIfEmpty()))
}

// inspect keeps the last needs while PostgreSQL or the database is unavailable, which other checks report.
func (p *Packages) inspect(ctx context.Context, database string, last contents) contents {
	if time.Since(last.at) < inspectEvery {
		return last
	}
	ctx, cancel := context.WithTimeout(ctx, packagesEvery)
	defer cancel()
	names, err := p.Postgres.ExtensionsIn(ctx, database)
	if err == nil {
		found := contents{at: time.Now(), extensions: names}
		if len(names) > 0 {
			found.updates, err = p.Postgres.ExtensionUpdates(ctx, database)
		}
		found.updatesKnown = err == nil
		return found
	}

	last.updates, last.updatesKnown = nil, false
	if refusal, ok := errors.AsType[*pgconn.PgError](err); ok && strings.Contains(refusal.Detail, "setlocale()") {
		last.localeError = refusal.Detail
	}
	if damage.IsSymptom(err) { // each attempt logs a failed read
		last.at = time.Now()
	}
	return last
}

func (p *Packages) missing(ctx context.Context, a postgres.Application, has contents) []error {
	installed := p.Postgres.Conf.Packages()
	a.Extensions = slices.Concat(a.Extensions, has.extensions)
	all := installed.Missing(ctx, a)
	if has.localeError != "" && len(all) == 0 {
		all = append(all, fmt.Errorf("database %s: %s Install that locale, and restart kineshim",
			a.Database, has.localeError))
	}
	for _, library := range installed.Preloads(a) {
		if p.Postgres.Conf.IsLeftOut(library) {
			all = append(all, fmt.Errorf("database %s: PostgreSQL can't load the library %s, and runs without it. "+
				"Reinstall its package, and restart kineshim", a.Database, library))
		}
	}
	return all
}
