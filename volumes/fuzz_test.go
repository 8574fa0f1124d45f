package volumes

import (
	"path"
	"path/filepath"
	"strings"
	"testing"
)

func FuzzAnnotations(f *testing.F) {
	for _, seed := range []string{"1.5 days 2h", "@weekly", "cache,logs/*.gz", `["/a/**", 'b']`, "- a\n- ../b"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got, _ := parseInterval(text); got < minInterval || got > maxInterval {
			t.Errorf("the interval is %v, want from %v to %v", got, minInterval, maxInterval)
		}

		patterns, err := parseExcluded(text)
		if err != nil && patterns != nil {
			t.Errorf("parseExcluded() = %q, %v; want no patterns with an error", patterns, err)
		}
		for _, pattern := range patterns {
			if !filepath.IsLocal(pattern) || pattern == "." || pattern == "*" {
				t.Errorf("the pattern is %q, want a part of the volume", pattern)
			}
		}
	})
}

func FuzzAllowedLine(f *testing.F) {
	for _, seed := range []string{"/srv/a b # disk", `"/a", '/b';/c/*`, "/a/..", "~/a"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, line string) {
		dirs, valid := parseAllowed(line)
		for _, dir := range dirs {
			isBelowRoot := path.IsAbs(dir) && path.Clean(dir) != "/"
			if !valid || !isBelowRoot || !strings.Contains(line, dir) {
				t.Errorf("parseAllowed() = %q, %v; want only directories below / that a valid line names", dirs, valid)
			}
		}
	})
}
