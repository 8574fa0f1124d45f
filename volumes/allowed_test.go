package volumes

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestLoadHost_ReadsAllowedFileAsTyped(t *testing.T) {
	// @ stands for the root directory, and | separates directories.
	for _, c := range []struct {
		line, allowed, refused string
		skipped                bool
	}{
		{line: "\ufeff@/a/\r", allowed: "a"},
		{line: "@/a # SSD, not @/b", allowed: "a", refused: "b"},
		{line: "@/a\t#SSD", allowed: "a"},
		{line: "@/a/*", allowed: "a"},
		{line: "@/a @/b, '@/c',", allowed: "a|b|c"},
		{line: `"@/a #1" # SSD`, allowed: "a #1", refused: "a"},
		{line: "@/a b#c", allowed: "a b#c", refused: "a|a b"},
		{line: "@/disk #2", allowed: "disk #2", refused: "disk"},
		{line: "@/unmounted #2", allowed: "unmounted #2"},
		{line: "# @/a", refused: "a"},
		{line: "@/disk*", refused: "disk #2", skipped: true},
		{line: `"@/a`, refused: "a", skipped: true},
		{line: "~/a", skipped: true},
		{line: "mnt", skipped: true},
		{line: "/", skipped: true},
		{line: "/*", skipped: true},
		{line: "/ # all", skipped: true},
		{line: "/mnt/..", skipped: true},
	} {
		root := t.TempDir()
		if err := os.CopyFS(root, fstest.MapFS{
			"etc/rancher/k3s/config.yaml": {Data: []byte("node-name: node1\ndefault-local-storage-path: /new")},
			AllowedFile[1:]:               {Data: []byte(strings.ReplaceAll(c.line+"\n@/next", "@", root))},
			"disk #2/file":                {},
		}); err != nil {
			t.Fatal(err)
		}

		h, err := LoadHost(root)
		if err != nil || h.Allowed[0] != root+"/new" || (len(h.Warnings) > 0) != c.skipped {
			t.Fatalf("%q: LoadHost() = %+v, %v; want /new first, and a warning: %t", c.line, h, err, c.skipped)
		}

		wanted := map[string]bool{c.allowed + "|next|var/lib/rancher/k3s/storage": true, c.refused + "|etc": false}
		for dirs, want := range wanted {
			for dir := range strings.SplitSeq(strings.TrimPrefix(dirs, "|"), "|") {
				if _, _, err := h.Split(root + "/" + dir + "/volume"); (err == nil) != want {
					t.Errorf("%q: Split(%s) = %v, want allowed: %t", c.line, dir, err, want)
				}
			}
		}
	}
}
