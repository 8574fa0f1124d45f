package main

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

const (
	// sources is git's name for all files but the results, whose commits change nothing under test.
	sources = ":!" + resultsPath
	// exceptFuzzInputs leaves out the directories in which a failing fuzz test saves its input.
	exceptFuzzInputs = ":(exclude,glob)**/testdata/fuzz/**"
	// fixesPrefix starts a line of a commit message that names the tests or suites that it fixes.
	fixesPrefix = "Fixes:"
	hashLength  = 8
)

// history is what the check needs to know about commits.
type history struct {
	// head is the commit under test.
	head string
	// order numbers its ancestors from 1, oldest first. A commit that this clone lacks gets 0.
	order map[string]int
	// recent has the commit SINCE and its descendants. It is nil if all results count.
	recent map[string]bool
}

func readHistory(since string) (history, error) {
	head, err := lastChange("HEAD")
	if err != nil {
		return history{}, fmt.Errorf("results are recorded by commit, so run this in a git clone: %w", err)
	}
	ancestors, err := git("rev-list", "--reverse", "HEAD")
	if err != nil {
		return history{}, err
	}

	h := history{head: head, order: map[string]int{}}
	for i, hash := range strings.Fields(ancestors) {
		h.order[hash[:hashLength]] = i + 1
	}
	if since == "" {
		return h, nil
	}

	first, err := lastChange(since)
	if err != nil || h.order[first] == 0 {
		return history{}, fmt.Errorf("SINCE=%s: name a commit that git log shows", since)
	}
	descendants, err := git("rev-list", "--ancestry-path", first+"..HEAD")
	if err != nil {
		return history{}, err
	}

	h.recent = map[string]bool{first: true}
	for hash := range strings.FieldsSeq(descendants) {
		h.recent[hash[:hashLength]] = true
	}
	return h, nil
}

// lastChange returns the newest commit up to revision that has changed the sources.
func lastChange(revision string) (string, error) {
	hash, err := git("rev-list", "-1", "--end-of-options", revision, "--", sources)
	if err != nil {
		return "", err
	}
	if len(hash) < hashLength {
		return "", fmt.Errorf("%s has no commits", revision)
	}
	return hash[:hashLength], nil
}

// counts reports whether a result from this commit is recent enough.
func (h history) counts(commit string) bool { return h.recent == nil || h.recent[commit] }

// requireUnchanged fails if a result could not be attributed to the commit under test.
func (h history) requireUnchanged() error {
	head, err := lastChange("HEAD")
	if err != nil {
		return err
	}
	changes, err := git("status", "--porcelain", "--untracked-files=all", "--", sources, exceptFuzzInputs)
	if err != nil {
		return err
	}

	if head != h.head || changes != "" {
		return fmt.Errorf("the checkout differs from commit %s: commit or remove what git status shows, "+
			"and run the check again", h.head)
	}
	return nil
}

// hasFix reports whether a commit after the given one claims to fix the test.
func (h history) hasFix(t test, after string) (bool, error) {
	if h.order[after] == 0 {
		return false, nil
	}
	messages, err := git("log", "--format=%B", after+"..HEAD", "--", sources)
	if err != nil {
		return false, err
	}

	for line := range strings.Lines(messages) {
		names, isFix := strings.CutPrefix(line, fixesPrefix)
		if isFix && slices.ContainsFunc(strings.Fields(strings.ReplaceAll(names, ",", " ")), t.isNamed) {
			return true, nil
		}
	}
	return false, nil
}

// git works in a checkout of another user too, since the check runs as root.
func git(args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command("git", append([]string{"--no-optional-locks", "-c", "safe.directory=*"}, args...)...)
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", cmd, err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}
