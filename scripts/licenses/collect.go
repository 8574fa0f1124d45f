package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	// licenseName matches names such as LICENSE, LICENSE.md, LICENSE-GO and COPYING.
	licenseName = regexp.MustCompile(`(?i)^((un)?licen[cs]e|copying)([-._].*)?$`)
	// noticeName matches the files that must accompany a license, but don't replace one.
	noticeName = regexp.MustCompile(`(?i)^(notice|patents)([-._].*)?$`)
)

// licenses has the texts of the files, by "MODULE VERSION: PATH".
type licenses map[string]string

// collect reads the licenses of Go and of the packages' modules. That includes those in the
// directories between a module's root and a linked package, which cover code that it has copied.
func collect(goroot string, packages []linkedPackage) (licenses, error) {
	all, seen := licenses{}, map[string]bool{}
	goLicenseDirs := []string{goroot}
	for _, p := range packages {
		m := p.Module
		if m == nil || m.Main {
			continue
		}
		if m.Path == "golang.org/x/sys" { // it has Go's license, which distributions remove from GOROOT
			goLicenseDirs = append(goLicenseDirs, m.Dir)
		}
		owner := m.Path + " " + m.Version
		for dir := p.Dir; len(dir) >= len(m.Dir) && !seen[dir]; dir = filepath.Dir(dir) {
			seen[dir] = true
			licensed, err := all.add(owner, m.Dir, dir)
			if err != nil {
				return nil, err
			}
			if dir == m.Dir && !licensed {
				return nil, fmt.Errorf("%s has no license file in %s", owner, dir)
			}
		}
	}
	for _, dir := range goLicenseDirs {
		if licensed, err := all.add("Go's runtime and standard library", dir, dir); licensed || err != nil {
			return all, err
		}
	}
	return nil, fmt.Errorf("the Go installation in %s has no license file", goroot)
}

// add reads the licenses and notices in dir, which is root or below it, and reports whether a
// license is among them.
func (l licenses) add(owner, root, dir string) (licensed bool, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return false, err
	}
	for _, e := range entries {
		isLicense := licenseName.MatchString(e.Name())
		if e.IsDir() || filepath.Ext(e.Name()) == ".go" || !isLicense && !noticeName.MatchString(e.Name()) {
			continue
		}
		path := filepath.Join(dir, e.Name())
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) { // a dangling link
			continue
		}
		if err != nil {
			return false, err
		}
		l[owner+": "+strings.TrimPrefix(path, root+"/")] = strings.Trim(string(text), "\r\n")
		licensed = licensed || isLicense
	}
	return licensed, nil
}

// render prints each text once, below the names of the files that have it. The result depends on
// neither the machine nor the time, so that packages stay reproducible.
func render(program string, l licenses) string {
	var texts []string
	files := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(l)) {
		text := l[name]
		if files[text] == nil {
			texts = append(texts, text)
		}
		files[text] = append(files[text], name)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s contains the third-party code that is listed here, under these licenses.\n"+
		"To get a module's source code: go mod download MODULE@VERSION\n", program)
	rule := strings.Repeat("=", 80)
	for _, text := range texts {
		fmt.Fprintf(&b, "\n%s\n%s\n%[1]s\n\n%[3]s\n", rule, strings.Join(files[text], "\n"), text)
	}
	return b.String()
}
