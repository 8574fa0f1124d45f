// Package doctortest has the fixtures that the tests of doctor's packages share.
package doctortest

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"kineshim/doctor/access"
	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// Expect compares findings, in order, with patterns such as "FAIL part of the finding // part of
// the remedy". The remedy may be omitted for an ok finding.
func Expect(t *testing.T, got health.Report, want ...string) {
	t.Helper()
	for i, w := range want {
		if i >= len(got) {
			t.Errorf("no finding for %q", w)
			continue
		}
		level, rest, _ := strings.Cut(w, " ")
		found, do, _ := strings.Cut(rest, " // ")
		g := got[i]
		hasWords := strings.Contains(finding.Text(g), found) && strings.Contains(strings.Join(g.Remedy, "\n"), do)
		if finding.LevelOf(g).String() != level || !hasWords {
			t.Errorf("got  %s\nwant %s", describe(g), w)
		}

		isProblem := finding.LevelOf(g) >= finding.Warn
		if isProblem != (g.Remedy != nil) || isProblem != healthcode.IsKnown(g.Code) {
			t.Errorf("%s [%s]: every problem, and nothing else, must have a remedy and a known code", describe(g), g.Code)
		}
	}
	for _, g := range got[min(len(want), len(got)):] {
		t.Errorf("unexpected: %s", describe(g))
	}
}

func describe(c health.Condition) string {
	return fmt.Sprintf("%s %s // %s", finding.LevelOf(c), finding.Text(c), strings.Join(c.Remedy, "\n"))
}

// Files maps paths to owners and modes; unlisted files don't exist. Unlisted directories belong
// to root and are world-accessible.
type Files map[string]access.Stat

func (f Files) Stat(path string) (access.Stat, error) {
	if s, ok := f[path]; ok {
		return s, nil
	}
	for known := range f {
		if strings.HasPrefix(known, strings.TrimSuffix(path, "/")+"/") {
			return access.Stat{Mode: fs.ModeDir | 0o755}, nil
		}
	}
	return access.Stat{}, &fs.PathError{Op: "stat", Path: path, Err: fs.ErrNotExist}
}

// Config is a valid configuration for node a, whose data directory is dir.
func Config(dir string) string {
	return `node: a
data_dir: ` + dir + `
members:
  a: {raft: 192.168.1.10:2384, peer: 192.168.1.10:2383, postgres: 192.168.1.10:5433}
  b: {raft: 192.168.1.11:2384, peer: 192.168.1.11:2383, postgres: 192.168.1.11:5433}
  w: {raft: 192.168.1.12:2384}
`
}

// WriteFile writes a file for its owner alone, and returns its path.
func WriteFile(t *testing.T, path, content string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
