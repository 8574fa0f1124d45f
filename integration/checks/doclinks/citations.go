// Package doclinks checks the links between the repository's Markdown files, and the pages that
// programs cite. scripts/book checks the same citations against the website.
package doclinks

import (
	"bytes"
	"errors"
	"io/fs"
	"path"
	"regexp"
	"slices"
)

var (
	// citation matches the path of a page in a message, a comment or a unit, and its anchor.
	citation = regexp.MustCompile(`\bdocs/[a-z0-9/-]+\.md\b(#[a-z0-9_-]+)?`)
	// pageConstant matches a Go constant that ends with a page, and appendedAnchor a use of it.
	pageConstant   = regexp.MustCompile(`(\w+) += "[^"\n]*(docs/[a-z0-9/-]+\.md)"`)
	appendedAnchor = regexp.MustCompile(`(\w+) ?\+\s*"(#[a-z0-9_-]+)`)
)

// citing are the directories whose files may cite pages. Markdown files have links instead.
var citing = []string{
	"backup", "cmd", "databases", "deploy", "doctor", "enroll", "failover", "integration", "internal", "k3s", "kineshim",
	"node", "postgres", "proto", "raftwitness", "restarts", "scripts", "status", "testkit", "vip", "volumes", "workloads",
}

// inventing are the names of directories whose tests cite pages that don't exist.
var inventing = []string{"testdata", "doclinks", "book"}

// A Citation is a reference to the manual from a file that isn't Markdown.
type Citation struct {
	File   string
	Target string // relative to the repository, with or without an anchor
}

// Citations returns all citations in the repository.
func Citations(repository fs.FS) ([]Citation, error) {
	var all []Citation
	collect := func(dir string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || !e.IsDir():
			return err
		case slices.Contains(inventing, e.Name()):
			return fs.SkipDir
		}

		found, err := citationsIn(repository, dir)
		all = append(all, found...)
		return err
	}

	for _, dir := range citing {
		if err := fs.WalkDir(repository, dir, collect); err != nil {
			return nil, err
		}
	}
	if len(all) == 0 {
		return nil, errors.New("found no citations of the manual")
	}
	return all, nil
}

// citationsIn returns the citations in the files of one directory, which share their constants.
func citationsIn(repository fs.FS, dir string) ([]Citation, error) {
	entries, err := fs.ReadDir(repository, dir)
	if err != nil {
		return nil, err
	}

	texts, pages := map[string]string{}, map[string]string{}
	for _, e := range entries {
		if !e.Type().IsRegular() || path.Ext(e.Name()) == ".md" {
			continue
		}
		file := path.Join(dir, e.Name())
		data, err := fs.ReadFile(repository, file)
		if err != nil {
			return nil, err
		}
		// Without this shortcut, the regular expressions take seconds.
		if !bytes.Contains(data, []byte("docs/")) && !bytes.Contains(data, []byte(`"#`)) {
			continue
		}

		texts[file] = string(data)
		for _, m := range pageConstant.FindAllStringSubmatch(texts[file], -1) {
			pages[m[1]] = m[2]
		}
	}

	var all []Citation
	for file, text := range texts {
		for _, target := range citation.FindAllString(text, -1) {
			all = append(all, Citation{File: file, Target: target})
		}
		for _, m := range appendedAnchor.FindAllStringSubmatch(text, -1) {
			if page, known := pages[m[1]]; known {
				all = append(all, Citation{File: file, Target: page + m[2]})
			}
		}
	}
	return all, nil
}
