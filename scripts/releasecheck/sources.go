package main

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	testFunction = regexp.MustCompile(`(?m)^func (Test\w*)\(\w+ \*testing\.T\)`)
	fuzzFunction = regexp.MustCompile(`(?m)^func Fuzz`)
	// optIn matches the ways in which a test can be skipped or shortened in CI.
	optIn = regexp.MustCompile(`\bt\.Skip(f|Now)?\(|testenv\.(Long|IsLong|Cluster)\(|KINESHIM_LONG`)
)

// outputDirs have no sources.
var outputDirs = []string{".git", "bin", "dist", "run"}

// testSources has the text of all test files, by directory. Reading them is much faster than
// go test -list, which builds each package.
type testSources map[string]string

func readTestSources() (testSources, error) {
	all := testSources{}
	err := filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && slices.Contains(outputDirs, path) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(path, "_test.go") {
			return nil
		}

		text, err := os.ReadFile(path)
		all[filepath.Dir(path)] += string(text)
		return err
	})
	return all, err
}

// functions returns the names of the test functions in a directory.
func (all testSources) functions(dir string) []string {
	var names []string
	for _, match := range testFunction.FindAllStringSubmatch(all[dir], -1) {
		names = append(names, match[1])
	}
	return names
}

// body returns the source of a function in a directory, up to the next unindented closing brace.
func (all testSources) body(dir, function string) string {
	_, rest, _ := strings.Cut(all[dir], "\nfunc "+function+"(")
	body, _, _ := strings.Cut(rest, "\n}")
	return body
}

// matching returns the directories whose tests contain the pattern.
func (all testSources) matching(pattern *regexp.Regexp) []string {
	dirs := slices.Sorted(maps.Keys(all))
	return slices.DeleteFunc(dirs, func(dir string) bool { return !pattern.MatchString(all[dir]) })
}
