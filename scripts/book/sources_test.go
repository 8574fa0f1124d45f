package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func filesOf(texts map[string]string) fstest.MapFS {
	files := fstest.MapFS{}
	for name, text := range texts {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return files
}

const exampleIndex = `# The manual
Go to [c](b/c.md).

| set up | |
|---|---|
| [A](a/a.md), [C](b/c.md) | unlike [an image](a/a.png) |

| operate | |
|---|---|
| [A again](a/a.md) | |
| [Changelog](../CHANGELOG.md) | |
`

func TestSources_AdaptLinksAndListPages(t *testing.T) {
	files, err := sources(filesOf(map[string]string{
		"docs/README.md": exampleIndex,
		"docs/a/a.md":    "[log](../../CHANGELOG.md#x) [two\nlines](../README.md) ![image](a.png) [own](#y)",
		"docs/a/a.png":   "[not](../README.md)",
		"docs/b/c.md":    "[code](../../go.mod#z) [broken](../../none.md) [web](https://example.org/a.md)",
		"CHANGELOG.md":   "[a](docs/a/a.md#y)",
		"go.mod":         "",
	}))
	if err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]string{
		"a/a.md":       "[log](../changelog.md#x) [two\nlines](../index.md) ![image](a.png) [own](#y)",
		"a/a.png":      "[not](../README.md)",
		"b/c.md":       "code (`go.mod` in the source) [broken](../../none.md) [web](https://example.org/a.md)",
		"changelog.md": "[a](a/a.md#y)",
		"SUMMARY.md": "# Summary\n\n[The manual](index.md)\n\n# Set up\n\n- [A](a/a.md)\n- [C](b/c.md)\n" +
			"\n# Operate\n\n- [Changelog](changelog.md)\n",
	} {
		if got := string(files[name]); got != want {
			t.Errorf("%s is %q; want %q", name, got, want)
		}
	}
}

func TestSources_RefuseUnlistedPage(t *testing.T) {
	_, err := sources(filesOf(map[string]string{"docs/README.md": exampleIndex, "docs/new.md": "", "CHANGELOG.md": ""}))
	if err == nil || !strings.Contains(err.Error(), "new.md") {
		t.Errorf("sources() = %v; want an error that names new.md", err)
	}
}

func TestSources_AcceptTheManual(t *testing.T) {
	if _, err := sources(os.DirFS("../..")); err != nil {
		t.Error(err)
	}
}
