// Command book builds the manual and the changelog as a website with mdBook, and checks the result.
// make docs runs it in the root of the repository.
package main

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"kineshim/integration/checks/doclinks"
	"kineshim/testkit/program"
)

//go:embed book.toml manual.css manual.js
var settings embed.FS

func main() { program.Main("book", run) }

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("book", flag.ContinueOnError)
	mdbook := flags.String("mdbook", "mdbook", "the mdBook program")
	version := flags.String("version", "", "kineshim's version, for the title")
	dir := flags.String("out", "dist/manual", "the website's directory; its contents are replaced")
	if err := flags.Parse(args); err != nil {
		return err
	}
	site, err := filepath.Abs(*dir)
	if err != nil {
		return err
	}

	work, err := os.MkdirTemp("", "kineshim-book-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)

	repository := os.DirFS(".")
	if err := stage(repository, work); err != nil {
		return err
	}
	if err := build(ctx, *mdbook, work, site, "kineshim "+*version); err != nil {
		return err
	}

	citations, err := doclinks.Citations(repository)
	if err != nil {
		return err
	}
	problems, err := check(os.DirFS(site), citations)
	if err != nil {
		return err
	}
	if len(problems) > 0 {
		return errors.New("fix the Markdown, or the citation:\n  " + strings.Join(problems, "\n  "))
	}

	fmt.Fprintf(out, "The links and %d citations are intact. Open file://%s/index.html\n", len(citations), site)
	return nil
}

// stage writes mdBook's input into the directory.
func stage(repository fs.FS, dir string) error {
	files, err := sources(repository)
	if err != nil {
		return err
	}

	for name, data := range files {
		file := filepath.Join(dir, "src", name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(file, data, 0o644); err != nil {
			return err
		}
	}
	return os.CopyFS(dir, settings)
}

// build runs mdBook. A warning is an error, because that is how mdBook reports an unclosed tag: a
// placeholder such as <table>, which check can't tell from a real table.
func build(ctx context.Context, mdbook, work, site, title string) error {
	cmd := exec.CommandContext(ctx, mdbook, "build", "--dest-dir", site, work)
	cmd.Env = append(os.Environ(), "MDBOOK_BOOK__TITLE="+title, "MDBOOK_LOG=warn")

	output, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", mdbook, err, output)
	}
	if bytes.Contains(output, []byte("WARN")) {
		return fmt.Errorf("mdBook has warnings. If a tag is a placeholder, put it in backticks.\n%s", output)
	}
	return nil
}
