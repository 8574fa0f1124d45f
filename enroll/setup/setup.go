// Package setup has the steps that kineshim join and raftwitness join share.
package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"kineshim/internal/config/configcheck"
	"kineshim/internal/process/service"
	"kineshim/internal/record"
	"kineshim/raftwitness/join"
)

// ReadToken reads a token from stdin, and refuses one that is for the other role.
func ReadToken(stdin io.Reader, stdout io.Writer, role record.Role) (join.Token, error) {
	t, err := join.AskToken(stdin, stdout)
	switch {
	case err != nil || t.Role == role:
		return t, err
	case role == record.Data:
		return t, errors.New("this token is for the witness: use it there, with echo TOKEN | raftwitness join")
	}
	return t, errors.New("this token is for the other server: use it there, with echo TOKEN | kineshim join")
}

// ReplacedName returns the name of the member that the token replaces. It is an error if --name, or
// an existing configuration, has another one.
func ReplacedName(t join.Token, flag, configured string, file join.ConfigFile) (string, error) {
	switch {
	case file.Text == nil && configured != t.Replaces:
		return "", fmt.Errorf("this token is for %s, but %s has node: %s. Use it on the machine that becomes %[1]s",
			t.Replaces, file.Path, configured)
	case flag != "" && flag != t.Replaces:
		return "", fmt.Errorf("this token is for %s, and a replacement keeps the member's name: omit --name", t.Replaces)
	}
	return t.Replaces, nil
}

// NewClient returns a client that joins under the given name, keeps its key in dir, and prints its
// progress. The caller sets SetAddresses.
func NewClient(t join.Token, name, dir string, stdout io.Writer) (join.Client, error) {
	host, err := os.Hostname()
	return join.Client{
		Token: t, Dir: dir, Request: join.Request{Name: name, Host: host},
		Progress: func(format string, args ...any) { fmt.Fprintf(stdout, format+"\n", args...) },
	}, err
}

// PrintConfigPlan prints what would happen to the configuration file, for --dry-run.
func PrintConfigPlan(w io.Writer, f join.ConfigFile) {
	if f.Text == nil {
		fmt.Fprintf(w, "  keep the existing %s\n", f.Path)
		return
	}
	fmt.Fprintf(w, "  write %s:\n", f.Path)
	for line := range strings.Lines(string(f.Text)) {
		fmt.Fprintf(w, "      %s", line)
	}
}

// PrintValid prints the result of a successful --check.
func PrintValid(w io.Writer) error {
	_, err := fmt.Fprintln(w, configcheck.Valid+"; nothing was changed")
	return err
}

// Service is a packaged systemd unit. It only runs the default configuration file.
type Service struct{ Unit, DefaultConfig string }

// Check returns an error if the service would run the configuration at path, but can't use dataDir.
func (s Service) Check(ctx context.Context, path, dataDir string) error {
	if path != s.DefaultConfig {
		return nil
	}
	return service.CheckUnit(ctx, s.Unit, dataDir)
}

// Runs reports whether the service is installed and runs the configuration at path.
func (s Service) Runs(ctx context.Context, path string) bool {
	return path == s.DefaultConfig && service.UnitKnown(ctx, s.Unit)
}
