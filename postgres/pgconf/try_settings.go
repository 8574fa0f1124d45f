package pgconf

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"kineshim/postgres"
	"kineshim/postgres/osuser"
)

// tryTimeout limits the postgres process that only parses the settings.
const tryTimeout = 10 * time.Second

// TrySettings has the PostgreSQL in binDir parse the settings, without a database, as the owner of
// dataDir. ErrSettings lists the settings that it refuses, each with what to do. Any other error
// means that they could not be checked.
//
// Some errors only appear in a real start: whether libraries can be loaded, and whether there is
// enough memory.
func TrySettings(ctx context.Context, binDir, dataDir string, settings map[string]string) error {
	return trySettings(ctx, binDir, settings, func(cmd *exec.Cmd) *exec.Cmd { return osuser.AsOwner(cmd, dataDir) })
}

// settingsError is postgres.ErrSettings with PostgreSQL's reasons.
type settingsError struct{ why string }

func (e settingsError) Error() string { return postgres.ErrSettings.Error() + ": " + e.why }
func (e settingsError) Unwrap() error { return postgres.ErrSettings }

// trySettings is TrySettings. as changes the program's user.
func trySettings(ctx context.Context, binDir string, settings map[string]string, as func(*exec.Cmd) *exec.Cmd) error {
	if len(settings) == 0 {
		return nil
	}
	dir, err := os.MkdirTemp("", "kineshim-settings-")
	if err != nil {
		return fmt.Errorf("try postgres.settings: %w", err)
	}
	defer os.RemoveAll(dir)
	var conf strings.Builder
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		fmt.Fprintf(&conf, "%s = %s\n", name, confQuote(settings[name]))
	}
	path := filepath.Join(dir, "postgresql.conf")
	if err := os.WriteFile(path, []byte(conf.String()), 0o600); err != nil {
		return fmt.Errorf("try postgres.settings: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, tryTimeout)
	defer cancel()
	// -C must come first: only then may root run it. The options after it override the file, and
	// make the output easy to parse.
	cmd := exec.CommandContext(ctx, filepath.Join(binDir, "postgres"), "-C", "data_directory", "-D", dir,
		"-c", "config_file="+path, "-c", "lc_messages=C", "-c", "log_line_prefix=", "-c", "log_min_messages=warning",
		"-c", "log_error_verbosity=default", "-c", "log_destination=stderr")
	cmd.Env = []string{"LC_ALL=C", "TZ=UTC", "PATH=/usr/bin:/bin"}
	var answer strings.Builder
	cmd.Stderr = &answer
	// Root owns the files. The directory comes last, because its owner can change its contents.
	if c := as(cmd).SysProcAttr; c != nil {
		for _, name := range []string{path, dir} {
			if err := os.Chown(name, int(c.Credential.Uid), int(c.Credential.Gid)); err != nil {
				return fmt.Errorf("try postgres.settings: %w", err)
			}
		}
	}
	if err = cmd.Run(); err == nil {
		return nil
	}
	if refused := readRefusals(answer.String()); len(refused) > 0 {
		return settingsError{strings.Join(refused, "; ")}
	}
	return fmt.Errorf("try postgres.settings: %w: %s", err, strings.TrimSpace(answer.String()))
}

var (
	refusalLine = regexp.MustCompile(`(?m)^(LOG|HINT|DETAIL|FATAL): +(.*)$`)
	unknownName = regexp.MustCompile(`^unrecognized configuration parameter "(.*)" in file `)
	quotedValue = regexp.MustCompile(`^invalid value for parameter "([^"]*)": "'.*'"$`)
)

// readRefusals extracts the refused settings from PostgreSQL's messages, each with its hint. There
// are none unless it reports at the end that the file contains errors.
func readRefusals(answer string) []string {
	var refused []string
	for _, m := range refusalLine.FindAllStringSubmatch(answer, -1) {
		switch kind, text := m[1], m[2]; {
		case kind == "FATAL" && strings.HasSuffix(text, "contains errors"):
			return refused
		case kind == "FATAL" || strings.HasPrefix(text, "skipping missing configuration file"):
		case kind != "LOG" && len(refused) > 0:
			refused[len(refused)-1] += " (" + strings.TrimSuffix(text, ".") + ")"
		case kind == "LOG":
			refused = append(refused, explainRefusal(text))
		}
	}
	return nil
}

// explainRefusal adds advice where PostgreSQL gives none.
func explainRefusal(text string) string {
	if m := unknownName.FindStringSubmatch(text); m != nil {
		why := fmt.Sprintf("this PostgreSQL has no setting %s", m[1])
		switch near := nearestSetting(m[1]); near {
		case m[1]:
			return why + ", though other versions have it: remove it"
		case "":
			return why + ": correct the name or remove it"
		default:
			return why + ": did you mean " + near + "?"
		}
	}
	if quotedValue.MatchString(text) {
		return text + " (write the value without PostgreSQL's quotes)"
	}
	return text
}

// CheckSettings returns ErrSettings if PostgreSQL refuses the operator's settings. It starts
// nothing.
func (w *Writer) CheckSettings(ctx context.Context) error {
	err := trySettings(ctx, w.runner.BinDir(), w.settings(), w.dir.User.Apply)
	if err != nil && !errors.Is(err, postgres.ErrSettings) {
		w.log.Warn("can't check postgres.settings with PostgreSQL", "error", err)
		return nil
	}
	return err
}
