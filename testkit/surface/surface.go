// Package surface lists what this version must keep of earlier releases, one item a line. The tests
// named TestReleasesAreKept derive the same items from today's product, and fail when one is missing
// or has changed. `make surface` updates the lists for a release.
package surface

import (
	"embed"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// List is a set of items that are kept for the same reason.
type List struct {
	file string
	// rule says when an item may be removed.
	rule string
}

var (
	// Manual is what the previous release's manual shows to users and scripts.
	Manual = List{"manual.txt", "Users rely on them. Remove a line only with an upgrade step in the changelog."}
	// Stored is what any release has written to disk.
	Stored = List{"stored.txt", "Every release's data must open. Never remove a line."}
	// Wire is what the previous release exchanges with members and with shimctl.
	Wire = List{"wire.txt", "Remove a line only if the previous release works without the item."}
)

//go:embed *.txt
var lists embed.FS

// outputEnv names the directory to whose lists Check adds the items, instead of checking them.
const outputEnv = "KINESHIM_SURFACE"

// Check fails the test if the items of this part of the product lack one of the list, or have it in
// another form. An item is its name and, after a colon, any properties that must not change either.
func (l List) Check(t *testing.T, part string, items ...[]string) {
	t.Helper()
	var today []string
	for _, item := range slices.Concat(items...) {
		today = append(today, part+" "+strings.TrimPrefix(item, " "))
	}

	if dir := os.Getenv(outputEnv); dir != "" {
		if err := add(filepath.Join(dir, l.file), today); err != nil {
			t.Fatal(err)
		}
		return
	}

	text, err := lists.ReadFile(l.file)
	if err != nil {
		t.Fatal(err)
	}
	broken, checked := compare(string(text), part, today)
	if len(broken) > 0 {
		t.Errorf("items of testkit/surface/%s are missing or have changed. %s\n%s",
			l.file, l.rule, strings.Join(broken, "\n"))
	}
	if checked == 0 {
		t.Errorf("%s has nothing in the part %q: nothing was checked", l.file, part)
	}
}

// compare returns the broken items of a list in a part, and how many it has there.
func compare(list, part string, today []string) (broken []string, items int) {
	now := map[string]string{}
	for _, item := range today {
		name, _, _ := strings.Cut(item, ": ")
		now[name] = item
	}
	for item := range strings.Lines(list) {
		item = strings.TrimSuffix(item, "\n")
		if !strings.HasPrefix(item, part+" ") {
			continue
		}
		items++
		name, _, _ := strings.Cut(item, ": ")
		switch is, there := now[name]; {
		case !there:
			broken = append(broken, "gone: "+item)
		case is != item:
			broken = append(broken, "different: "+item+"\n      now: "+is)
		}
	}
	return broken, items
}

// add appends in a single write, because the tests of several packages call it at the same time.
func add(path string, items []string) error {
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteString(strings.Join(items, "\n") + "\n")
	return err
}
