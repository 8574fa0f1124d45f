package pgexec

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strconv"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
)

// A data directory belongs to one major version. Another version's server refuses to start on it,
// and finds that out only after a clone has copied everything.

// BinDir returns the directory of PostgreSQL's programs.
func (r *Runner) BinDir() string {
	if dir := r.selected.Load(); dir != nil {
		return *dir
	}
	return r.cfg.BinDir
}

// SelectForData selects programs of the data directory's version.
func (r *Runner) SelectForData(ctx context.Context) error {
	return r.SelectForDataIn(ctx, r.cfg.DataDir)
}

func (r *Runner) SelectForDataIn(ctx context.Context, dir string) error {
	major, err := dataMajor(dir)
	var noNumber *strconv.NumError
	if errors.Is(err, fs.ErrNotExist) || errors.As(err, &noNumber) || errors.Is(err, syscall.EIO) {
		return nil // Inspect reports what is wrong with the directory
	}
	if err != nil {
		return err
	}
	return r.selectMajor(ctx, major, "the data in "+dir+" is")
}

// SelectForPeer selects programs of the version of the peer's server, to which conn is connected.
func (r *Runner) SelectForPeer(ctx context.Context, conn *pgconn.PgConn) error {
	text := conn.ParameterStatus("server_version")
	var major int
	if _, err := fmt.Sscanf(text, "%d", &major); err != nil {
		return fmt.Errorf("the peer's version %q: %w", text, err)
	}
	err := r.selectMajor(ctx, major, "the other node's database is")
	if have := r.Major(); errors.Is(err, postgres.ErrOtherMajor) && have > major {
		err = fmt.Errorf("%w; or upgrade the cluster to this version: shimctl postgres upgrade --to %d", err, have)
	}
	return err
}

// selectMajor selects programs of the major version, unless the configuration names others. whose
// names the data in error messages.
func (r *Runner) selectMajor(ctx context.Context, major int, whose string) error {
	have, err := r.MajorVersion(ctx)
	if have == major {
		return nil
	}
	if dir := r.Installed(major); dir != "" && !r.Pinned {
		r.log.Info("using the PostgreSQL version of the data", "major", major, "dir", dir)
		r.selected.Store(&dir)
		return nil
	}
	if errors.Is(err, postgres.ErrPrograms) && r.selectAny() {
		have, err = r.MajorVersion(ctx)
	}
	remedy := InstallCommand(major) + " here, or set postgres.bin_dir"
	// An OS upgrade may have removed them, temporarily or permanently.
	if errors.Is(err, postgres.ErrPrograms) {
		return fmt.Errorf("%s from PostgreSQL %d: %s: %w", whose, major, remedy, err)
	}
	if err != nil {
		return fmt.Errorf("%w: %s from PostgreSQL %d: %s: %w", postgres.ErrOtherMajor, whose, major, remedy, err)
	}
	return fmt.Errorf("%w: %s from PostgreSQL %d, but the programs in %s are version %d: %s",
		postgres.ErrOtherMajor, whose, major, r.BinDir(), have, remedy)
}

// selectAny selects the programs of any installed version. The upgrade that removed the previous
// ones has installed newer ones. Data of that version can be copied from the other node.
func (r *Runner) selectAny() bool {
	for major := NewestMajor; major >= OldestMajor && !r.Pinned; major-- {
		if dir := r.Installed(major); dir != "" {
			r.selected.Store(&dir)
			return true
		}
	}
	return false
}

// ProgramsOf returns the directory with the programs of a major version.
func (r *Runner) ProgramsOf(ctx context.Context, major int) (string, error) {
	have, err := r.MajorVersion(ctx)
	if err == nil && have == major {
		return r.BinDir(), nil
	}
	if r.Pinned {
		return "", fmt.Errorf(
			"postgres.bin_dir is set to PostgreSQL %d: remove it from the configuration so that other versions can be used",
			have)
	}
	if dir := r.Installed(major); dir != "" {
		return dir, nil
	}
	return "", fmt.Errorf("PostgreSQL %d is not installed: %s", major, InstallCommand(major))
}

// UseBinDir selects the programs in dir.
func (r *Runner) UseBinDir(dir string) { r.selected.Store(&dir) }

// The versions that this package supports.
const (
	OldestMajor = 14
	NewestMajor = 18
)

var versionPattern = regexp.MustCompile(`\(PostgreSQL\) (\d+)`)

// MajorVersion asks the server program for its version, and refuses unsupported ones.
func (r *Runner) MajorVersion(ctx context.Context) (int, error) {
	var out bytes.Buffer
	cmd := r.Command(syscall.SIGKILL, "postgres", "--version")
	cmd.Stdout = &out
	if err := r.RunCommand(ctx, cmd, nil); err != nil {
		return 0, err
	}
	m := versionPattern.FindStringSubmatch(out.String())
	if m == nil {
		return 0, fmt.Errorf("postgres --version: %q is not a version", out.String())
	}
	major, err := strconv.Atoi(m[1])
	if err != nil {
		return 0, err
	}
	if major < OldestMajor || major > NewestMajor {
		r.major.Store(0)
		return 0, fmt.Errorf("PostgreSQL %d in %s: versions %d to %d are supported", major, r.BinDir(), OldestMajor,
			NewestMajor)
	}
	r.major.Store(int32(major))
	return major, nil
}

// Major returns the version that MajorVersion found last; 0 if it was never called.
func (r *Runner) Major() int { return int(r.major.Load()) }
