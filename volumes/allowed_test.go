package volumes

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"unicode/utf16"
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

func inUTF16(order binary.AppendByteOrder, text string) (b []byte) {
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return b
}

func readAllowedFrom(t *testing.T, content []byte) (h Host) {
	path := filepath.Join(t.TempDir(), "conf")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := h.readAllowed(path); err != nil {
		t.Fatal(err)
	}
	return h
}

func TestReadAllowed_EachLineWorksOrIsReported(t *testing.T) {
	strays := []rune("\u200b\u00a0\u00ad\u2060\ufeff\u202f“”’–")
	for seed := range uint64(500) {
		r := rand.New(rand.NewPCG(seed, 0))
		pick := func(from ...string) string { return from[r.IntN(len(from))] }

		dirs := []string{"/absent/a", "/absent/données", "/absent/c d"}
		lines := slices.Clone(dirs)
		spoiled, stray := r.IntN(2*len(dirs)), strays[r.IntN(len(strays))] // half of the files are intact
		if spoiled < len(dirs) {
			line := []rune(lines[spoiled])
			lines[spoiled] = string(slices.Insert(line, r.IntN(len(line)+1), stray))
		}

		end := pick("\n", "\r\n", "\r")
		text := pick("", "\ufeff") + "# Bob’s disks" + end + strings.Join(lines, end) + pick("", end)
		marked := "\ufeff" + strings.TrimPrefix(text, "\ufeff")
		encodings := [][]byte{[]byte(text), inUTF16(binary.LittleEndian, marked), inUTF16(binary.BigEndian, marked)}
		h := readAllowedFrom(t, encodings[r.IntN(len(encodings))])

		warnings, missing := fmt.Sprint(h.Warnings), 0
		for i, dir := range dirs {
			if slices.Contains(h.Allowed, dir) {
				continue
			}
			missing++
			namesLine := strings.Contains(warnings, fmt.Sprintf("line %d ", i+2))
			if i != spoiled || !namesLine || !strings.Contains(warnings, fmt.Sprintf("U+%04X", stray)) {
				t.Fatalf("seed %d: %q allows %q, with the warnings %s", seed, text, h.Allowed, warnings)
			}
		}
		if len(h.Warnings) != missing {
			t.Fatalf("seed %d: %q has the warnings %s; want %d", seed, text, warnings, missing)
		}
	}
}

func TestReadAllowed_NamesABrokenEncoding(t *testing.T) {
	wide := string(inUTF16(binary.LittleEndian, "\ufeff/absent/a\r\n"))
	for _, content := range []string{
		wide + "/absent/b\n", wide + "/absent/bc\n", wide[:len(wide)-5], "/absent/b\n" + wide, "/absent/donn\xe9es\n",
	} {
		if h := readAllowedFrom(t, []byte(content)); !strings.Contains(fmt.Sprint(h.Warnings), "as UTF-8") {
			t.Errorf("%q allows %q, with the warnings %v; want the encoding named", content, h.Allowed, h.Warnings)
		}
	}
}

func TestReadAllowed_KeepsTheNameOfAnExistingDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "Bob’s\u00a0disk")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if h := readAllowedFrom(t, []byte(dir)); !slices.Equal(h.Allowed, []string{dir}) || h.Warnings != nil {
		t.Errorf("%q allows %q, with the warnings %v", dir, h.Allowed, h.Warnings)
	}
}
