package databases

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/internal/config"
	"kineshim/postgres"
	"kineshim/postgres/admin"
	"kineshim/postgres/pgpackages"
	pb "kineshim/proto"
)

// admit returns a refusal unless the namespace may have what it asks for. p.changing must be held.
func (p *Primary) admit(ctx context.Context, apps config.Applications, r *pb.DeclareDatabaseRequest) error {
	if config.CheckNamespace(r.Namespace) != nil || !apps.Requests.Allows(r.Namespace) {
		return refuse("the namespace %s may not ask for databases", r.Namespace)
	}
	if err := validateRequest(r); err != nil {
		return refusal{err}
	}

	entry := entryOf(apps.Databases, r.Name)
	var err error
	if entry.Namespace == r.Namespace {
		err = p.admitLocale(ctx, entry, r.Locale)
	} else {
		err = p.admitNew(ctx, apps, r)
	}
	if err != nil {
		return err
	}

	for _, name := range r.Extensions {
		if indexOfExtension(entry.Extensions, name) >= 0 {
			continue
		}
		if err := p.admitExtension(r.Name, name, apps.Requests.Extensions); err != nil {
			return err
		}
	}
	return nil
}

// validateRequest must come first: the names become SQL and paths.
func validateRequest(r *pb.DeclareDatabaseRequest) error {
	return cmp.Or(postgres.ValidateApplicationName(r.Name), localeOf(r.Locale).Validate(), validateNames(r.Extensions))
}

// validateNames accepts no versions: an update can't be undone, and an older version may not be trusted.
func validateNames(extensions []string) error {
	if slices.ContainsFunc(extensions, func(entry string) bool { return strings.Contains(entry, "@") }) {
		return errors.New("name the extensions without versions: only shimctl database create can update one")
	}
	return postgres.ValidateExtensions(extensions)
}

func localeOf(name string) postgres.Locale { return postgres.Locale{Collate: name, Ctype: name} }

// admitLocale refuses another locale for a database that the namespace owns.
func (p *Primary) admitLocale(ctx context.Context, entry config.Application, requested string) error {
	if requested == "" || localeOf(requested).Same(localeOf(entry.Locale)) {
		return nil
	}
	actual, err := p.Data.Postgres.ExistingLocale(ctx, entry.Name)
	if err != nil || actual.Same(localeOf(requested)) {
		return err
	}
	return refuse("the database %s keeps its data, and its locale can't be changed: remove that annotation. For another "+
		"locale, ask for a second database, and have root move the data with shimctl database export and import",
		entry.Name)
}

// admitNew checks a request for a database that the namespace doesn't own.
func (p *Primary) admitNew(ctx context.Context, apps config.Applications, r *pb.DeclareDatabaseRequest) error {
	inUse, err := p.Data.Postgres.NameInUse(ctx, r.Name)
	if err != nil {
		return err
	}
	all := apps.Databases
	if slices.ContainsFunc(all, named(r.Name)) {
		return refuse("the name %s is taken: choose another one. Only if that database is meant for this namespace, "+
			"root can hand it over with shimctl database create %[1]s --namespace %s", r.Name, r.Namespace)
	}
	if inUse || slices.ContainsFunc(all, namedOrCopiedAs(r.Name)) || slices.ContainsFunc(all, ownedBy(r.Name)) {
		return refuse("the name %s is taken: choose another one", r.Name)
	}

	if err := checkLimits(apps, r.Namespace); err != nil {
		return refuse("%w, which is the limit: root can drop one, or raise it under applications.requests "+
			"with shimctl config edit", err)
	}

	// A verifier is of no use in the Secret, and its number of iterations would be the namespace's choice.
	password := string(r.Password)
	if password != "" && (postgres.ValidatePassword(password) != nil || strings.HasPrefix(password, "SCRAM-SHA-256$")) {
		return refuse("the password must be 8 to 128 printable ASCII characters, without a final newline, and not a " +
			"hash: correct it, or remove it to get a generated one")
	}

	wanted := postgres.Application{Database: r.Name, Locale: localeOf(r.Locale)}
	if missing := p.Data.Postgres.Conf.Packages().Missing(ctx, wanted); len(missing) > 0 {
		return refusal{missing[0]}
	}
	return nil
}

func checkLimits(apps config.Applications, namespace string) error {
	total, own := 0, 0
	for _, d := range apps.Databases {
		if d.HasNamespace() {
			total++
		}
		if d.Namespace == namespace {
			own++
		}
	}

	maxTotal, maxOwn := apps.Requests.Limits()
	switch {
	case own >= maxOwn:
		return fmt.Errorf("a namespace can own %d databases", maxOwn)
	case total >= maxTotal:
		return fmt.Errorf("all namespaces together can own %d databases", maxTotal)
	}
	return nil
}

// admitExtension accepts one that root has listed, or that is trusted, as are all that it requires.
func (p *Primary) admitExtension(database, name string, listed []string) error {
	last := p.rejections[admin.RejectedExtension{Database: database, Entry: name}]
	if time.Since(last.at) < retryRejectedAfter {
		return last.refusal
	}

	chain, err := p.Data.Postgres.Conf.Packages().Resolve(name)
	if err != nil {
		return refuse("the extension %s is not installed: correct its name (pgvector's is vector), or have root "+
			"install its package on both servers", name)
	}
	needsPermission := func(e pgpackages.Extension) bool { return !e.Trusted && !slices.Contains(listed, e.Name) }
	if slices.ContainsFunc(chain, needsPermission) && !slices.Contains(listed, name) {
		return refuse("PostgreSQL doesn't mark the extension %s as trusted: root can allow it with "+
			"shimctl database allow --extension %[1]s", name)
	}
	return nil
}
