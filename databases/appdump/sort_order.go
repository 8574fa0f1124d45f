package appdump

import (
	"cmp"
	"fmt"
	"regexp"

	"kineshim/postgres"
)

var (
	databaseOption = regexp.MustCompile(` (\w+) = (?:'([^']*)'|(\w+))`)
	languageRegion = regexp.MustCompile(`^([a-z]{2,3})[_-]([A-Z]{2})\b`)
)

const byCodePoint = "by code point (Zebra before apple)"

// libcOrder describes the sort order of an LC_COLLATE. Equal orders have equal descriptions.
func libcOrder(collate string) string {
	normal := postgres.NormalLocale(collate)
	if normal == "C" || normal == "C.utf8" {
		return byCodePoint
	}
	return fmt.Sprintf("by the locale %.80q", normal)
}

// dumpedOrder describes the sort order in a CREATE DATABASE statement; "" if it names none.
func dumpedOrder(statement string) (order, locale string) {
	options := map[string]string{}
	for _, m := range databaseOption.FindAllStringSubmatch(statement, -1) {
		options[m[1]] = m[2] + m[3]
	}

	locale = cmp.Or(options["ICU_LOCALE"], options["LC_COLLATE"], options["LOCALE"])
	switch {
	case options["LOCALE_PROVIDER"] == "builtin":
		return byCodePoint, locale
	case options["LOCALE_PROVIDER"] == "icu":
		return fmt.Sprintf("by the ICU locale %.80q", locale), locale
	case locale == "":
		return "", ""
	}
	return libcOrder(locale), locale
}

// sortOrderNote returns a note if an import may have changed how text is sorted; otherwise "".
// statement is the dump's CREATE DATABASE, which a plain pg_dump lacks.
func sortOrderNote(statement string, target postgres.Application) string {
	const remedy = "import into a new database: shimctl database create NAME"

	before, locale := dumpedOrder(statement)
	now := libcOrder(target.Locale.Collate)
	if before == now {
		return ""
	}
	if before == "" {
		return fmt.Sprintf("The dump doesn't name its locale, and %s sorts text %s. If psql -l on the old server "+
			"shows another Collate, and the order matters, %s --locale LOCALE", target.Database, now, remedy)
	}

	change := fmt.Sprintf("Warning: the old database sorted text %s, but %s sorts it %s.", before, target.Database, now)
	closest := "LOCALE"
	if m := languageRegion.FindStringSubmatch(locale); m != nil {
		closest = m[1] + "_" + m[2] + ".UTF-8"
	}

	switch {
	case before == byCodePoint:
		return change + " If the order matters, " + remedy
	case libcOrder(closest) == now:
		return change + " No closer locale is supported."
	}
	return change + " If the order matters, " + remedy + " --locale " + closest
}
