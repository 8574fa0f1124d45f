package config

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"kineshim/internal/cli/termsafe"
)

func TestLogger_AddsPrioritiesOnlyInJournal(t *testing.T) {
	const text = `P7time=\S+ level=DEBUG msg=d node=a\nP6time=\S+ level=INFO msg=i node=a\n` +
		`P4time=\S+ level=WARN msg=w node=a why="x\\n<0>y"\nP3time=\S+ level=ERROR msg=e node=a\n`
	const json = `P7{.*"DEBUG".*}\nP6{.*"to":"","error":null}\nP4{.*"WARN".*}\nP3{.*"ERROR".*}\n`
	for name, c := range map[string]struct {
		format, want string
		// offset is added to the inode in JOURNAL_STREAM.
		offset uint64
		prefix string
	}{
		"text":                  {"text", text, 0, "<$1>"},
		"JSON":                  {"json", json, 0, "<$1>"},
		"redirected by a shell": {"text", text, 1, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f, err := os.Create(filepath.Join(t.TempDir(), "stream"))
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			var stat syscall.Stat_t
			if err := syscall.Stat(f.Name(), &stat); err != nil {
				t.Fatal(err)
			}
			t.Setenv("JOURNAL_STREAM", fmt.Sprintf("%d:%d", stat.Dev, stat.Ino+c.offset))
			log := Log{Level: "debug", Format: c.format}.Logger(termsafe.New(f)).With("node", "a")
			log.Debug("d")
			log.Info("i", "to", "", "error", nil)
			log.Warn("w", "why", "x\n<0>y")
			log.Error("e")
			got, err := os.ReadFile(f.Name())
			want := "^" + regexp.MustCompile(`P(\d)`).ReplaceAllString(c.want, c.prefix) + "$"
			if err != nil || !regexp.MustCompile(want).Match(got) {
				t.Errorf("the log is\n%s(%v), want %s", got, err, want)
			}
		})
	}
}
