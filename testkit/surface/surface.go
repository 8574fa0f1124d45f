// Package surface records what each release offered to users, scripts and members of other
// versions: a list for each release, one item a line. The tests named TestReleasesAreKept derive
// the same items from today's product, and fail when one is missing or has changed.
//
// `make surface RELEASE=v1.2` writes the list of a new release. If an item has to go after all,
// remove its line in the same commit, and explain why there.
package surface

import (
	"embed"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
)

//go:embed *.txt
var releases embed.FS

// listEnv names the file to which Check adds the items, instead of checking them.
const listEnv = "KINESHIM_SURFACE"

// Check fails the test if the items of this part of the product lack one of any release, or have it
// in another form. An item is its name and, after a colon, any properties that must not change
// either.
func Check(t *testing.T, part string, items ...[]string) {
	t.Helper()
	var today []string
	for _, item := range slices.Concat(items...) {
		today = append(today, part+" "+strings.TrimPrefix(item, " "))
	}
	if path := os.Getenv(listEnv); path != "" {
		if err := add(path, today); err != nil {
			t.Fatal(err)
		}
		return
	}
	lists, err := fs.Glob(releases, "*.txt")
	if err != nil {
		t.Fatal(err)
	}
	checked := 0
	for _, list := range lists {
		text, err := releases.ReadFile(list)
		if err != nil {
			t.Fatal(err)
		}
		broken, n := compare(string(text), part, today)
		checked += n
		if len(broken) > 0 {
			t.Errorf("release %s offers items that are now missing or changed. Users rely on them, so restore them; "+
				"see testkit/surface/surface.go\n%s",
				strings.TrimSuffix(list, ".txt"), strings.Join(broken, "\n"))
		}
	}
	if checked == 0 {
		t.Errorf("no release has anything in the part %q: nothing was checked", part)
	}
}

// compare returns the broken items of a release in a part, and how many it has there.
func compare(release, part string, today []string) (broken []string, items int) {
	now := map[string]string{}
	for _, item := range today {
		name, _, _ := strings.Cut(item, ": ")
		now[name] = item
	}
	for item := range strings.Lines(release) {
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
