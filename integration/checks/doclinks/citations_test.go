package doclinks

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"testing"
)

// citation matches the path of a page in a message, a comment or a unit.
var citation = regexp.MustCompile(`\bdocs/[a-z0-9/-]+\.md\b`)

// citing are the directories whose files may cite pages. Markdown files have links instead.
var citing = []string{
	"backup", "cmd", "deploy", "failover", "integration", "internal", "kineshim", "node", "raftwitness", "scripts",
	"testkit", "volumes", "workloads",
	"proto",
}

func TestCitations_NamePagesThatExist(t *testing.T) {
	files, checked := os.DirFS("../../.."), 0
	check := func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir() && slices.Contains([]string{"testdata", "doclinks"}, e.Name()):
			return fs.SkipDir
		case !e.Type().IsRegular() || path.Ext(name) == ".md":
			return nil
		}
		text, err := fs.ReadFile(files, name)
		for _, page := range citation.FindAll(text, -1) {
			checked++
			if _, err := fs.Stat(files, string(page)); err != nil {
				t.Errorf("%s cites %s, which doesn't exist", name, page)
			}
		}
		return err
	}
	for _, dir := range citing {
		if err := fs.WalkDir(files, dir, check); err != nil {
			t.Fatal(err)
		}
	}
	if checked == 0 {
		t.Fatal("found no citations")
	}
}
