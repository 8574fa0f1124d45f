package applications

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/damage"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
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
	uninstalled := p.searchReplaced().uninstalled

	var updates extensionUpdates
	var missing observed.MissingPackages
	for _, a := range p.Postgres.Conf.Applications() {
		has := p.inspect(ctx, a.Database, known[a.Database])
		known[a.Database] = has

		updates.add(a.Database, has)
		p.addMissing(ctx, &missing, a, has)
	}
	p.updates.Store(&updates)

	c := health.Pass(healthcode.PackageMissing, p.Node)
	switch {
	case uninstalled != "":
		c = health.Fail(c.Code, p.Node, observed.PostgresUninstalled{Program: uninstalled})
	case len(missing.Errors)+len(missing.Locales)+len(missing.Libraries) > 0:
		c = health.Fail(c.Code, p.Node, missing)
	}
	p.last.Store(&c)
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

func (p *Packages) addMissing(ctx context.Context, to *observed.MissingPackages, a postgres.Application, has contents) {
	installed := p.Postgres.Conf.Packages()
	a.Extensions = slices.Concat(a.Extensions, has.extensions)

	errs := installed.Missing(ctx, a)
	for _, err := range errs {
		to.Errors = append(to.Errors, err.Error())
	}
	if has.localeError != "" && len(errs) == 0 {
		to.Locales = append(to.Locales, observed.DatabaseNeed{Database: a.Database, What: has.localeError})
	}
	for _, library := range installed.Preloads(a) {
		if p.Postgres.Conf.IsLeftOut(library) {
			to.Libraries = append(to.Libraries, observed.DatabaseNeed{Database: a.Database, What: library})
		}
	}
}
