package pgexec

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"kineshim/postgres/osuser"
)

// Required are the PostgreSQL programs that a Server runs. Some distributions package a few of them
// separately.
var Required = []string{"postgres", "initdb", "pg_basebackup", "pg_rewind", "pg_controldata"}

// Programs describes the PostgreSQL that a Server would run.
type Programs struct {
	// Dir contains the programs. Missing are the needed ones that it lacks.
	Dir     string
	Missing []string
	// Major is the server program's major version; 0 if it can't be determined.
	Major int
	// DataMajor is the data directory's major version; 0: there is none yet.
	DataMajor int
}

// Supported reports whether this package supports the major version.
func Supported(major int) bool { return major >= OldestMajor && major <= NewestMajor }

// SupportedVersions returns them as text.
func SupportedVersions() string { return fmt.Sprintf("%d to %d", OldestMajor, NewestMajor) }

// FindPrograms finds PostgreSQL as pgserver.New does, with the same meaning of binDir and dataDir, and
// determines its version. If there is none, it returns New's error.
func FindPrograms(ctx context.Context, binDir, dataDir string) (Programs, error) {
	var p Programs
	var err error
	if p.DataMajor, err = dataMajor(dataDir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return p, err
	}
	if p.Dir, err = FindBinDir(binDir, dataDir); err != nil {
		return p, err
	}
	for _, name := range Required {
		if fi, err := os.Stat(filepath.Join(p.Dir, name)); err != nil || fi.Mode()&0o111 == 0 {
			p.Missing = append(p.Missing, name)
		}
	}
	out, err := osuser.AsOwner(exec.CommandContext(ctx, filepath.Join(p.Dir, "postgres"), "--version"), dataDir).Output()
	if err != nil {
		return p, fmt.Errorf("get the PostgreSQL version: %w", err)
	}
	m := versionPattern.FindSubmatch(out)
	if m == nil {
		return p, fmt.Errorf("postgres --version: %q is not a version", out)
	}
	p.Major, err = strconv.Atoi(string(m[1]))
	return p, err
}

// FindBinDir returns the directory of PostgreSQL's programs: the given one; or else the installed
// one that fits the data directory's version, then pg_config's, then the newest installed.
func FindBinDir(given, dataDir string) (string, error) {
	if given != "" {
		return given, hasPostgres(given)
	}
	if major, err := dataMajor(dataDir); err == nil {
		if dir := installedBinDir(major); dir != "" {
			return dir, nil
		}
	}
	if dir := configuredBinDir(dataDir); dir != "" {
		return dir, nil
	}
	for major := NewestMajor; major >= OldestMajor; major-- {
		if dir := installedBinDir(major); dir != "" {
			return dir, nil
		}
	}
	return "", fmt.Errorf("bin_dir: no PostgreSQL found in versions %s: %s, or set postgres.bin_dir",
		SupportedVersions(), InstallCommand(0))
}

// configuredBinDir returns pg_config's directory if it has a supported server; else "". An
// unsupported version may be installed beside the right one, and development packages install
// pg_config without a server.
func configuredBinDir(dataDir string) string {
	ctx, cancel := context.WithTimeout(context.Background(), versionTimeout)
	defer cancel()
	out, err := osuser.AsOwner(exec.CommandContext(ctx, "pg_config", "--bindir", "--version"), dataDir).Output()
	if err != nil {
		return ""
	}
	dir, version, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	var major int
	if _, err := fmt.Sscanf(version, "PostgreSQL %d", &major); err != nil || !Supported(major) || hasPostgres(dir) != nil {
		return ""
	}
	return dir
}

func hasPostgres(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, "postgres")); err != nil {
		return fmt.Errorf("bin_dir: %w", err)
	}
	return nil
}

// Program is one of PostgreSQL's programs and its arguments.
type Program struct {
	// Dir contains the program; "": the server's directory.
	Dir, Name string
	Args      []string
	// In and Out may be nil.
	In  io.Reader
	Out io.Writer
	// OnError, if not nil, gets each line of its standard error.
	OnError func(string)
	// LowPriority gives the program the lowest CPU priority, instead of kineshim's raised one.
	LowPriority bool
}

// lowestPriority is the highest niceness.
const lowestPriority = 19

// Run runs a program to completion, as the user who runs the server. It is killed when ctx is done.
// The error contains the last lines of its standard error.
func (r *Runner) Run(ctx context.Context, p Program) error {
	cmd := r.Command(syscall.SIGKILL, p.Name, p.Args...)
	if p.Dir != "" {
		cmd.Path = filepath.Join(p.Dir, p.Name)
		cmd.Args[0] = cmd.Path // it finds the others by this path
	}
	cmd.Stdin, cmd.Stdout = p.In, p.Out
	return r.runCommand(ctx, cmd, p.OnError, func() {
		if !p.LowPriority {
			return
		}
		err := syscall.Setpriority(syscall.PRIO_PROCESS, cmd.Process.Pid, lowestPriority)
		if err != nil && !errors.Is(err, syscall.ESRCH) { // it may have exited
			r.log.Warn("can't lower a program's CPU priority", "program", p.Name, "error", err)
		}
	})
}
