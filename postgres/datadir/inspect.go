// Package datadir inspects, creates and replaces PostgreSQL's data directory: initdb, clone,
// rewind, and the adoption of an upgraded database.
package datadir

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"kineshim/internal/damage"
	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/statedir"
)

// Inspector reads the state of the data directory, and repairs the owner and mode of its files. It
// doesn't take the operation lock.
type Inspector struct {
	cfg     *postgres.Config
	log     *slog.Logger
	dir     *statedir.Dir
	runner  *pgexec.Runner
	process *postmaster.Supervisor
}

// NewInspector returns an Inspector that uses the given parts.
func NewInspector(
	cfg *postgres.Config, dir *statedir.Dir, runner *pgexec.Runner, process *postmaster.Supervisor,
) *Inspector {
	return &Inspector{cfg: cfg, log: cfg.Log, dir: dir, runner: runner, process: process}
}

// inspectTimeout limits pg_controldata and pg_waldump, which read a few pages.
const inspectTimeout = 10 * time.Second

// Inspect reads the markers and pg_control, whether or not PostgreSQL runs. If the data directory
// is missing or damaged, that is not an error: the DataState describes it. On ErrPrograms, a
// permission error or a shortage, there is a data directory whose state can't be determined.
func (in *Inspector) Inspect(ctx context.Context) (postgres.DataState, error) {
	d, _, err := in.InspectWithMarker(ctx)
	if err != nil {
		return postgres.DataState{}, fmt.Errorf("inspect: %w", err)
	}
	return d, nil
}

func (in *Inspector) InspectWithMarker(ctx context.Context) (postgres.DataState, statedir.DataMarker, error) {
	var d postgres.DataState
	var m statedir.DataMarker
	marked, err := statedir.ReadMarker(in.dir.DataMarkerPath(), &m)
	if err != nil && !errors.Is(err, statedir.ErrBadMarker) {
		return d, m, err
	}
	if d.Promotion, err = in.dir.ReadPromotion(); err != nil {
		return d, m, err
	}
	if d.Damage, err = in.dir.ReadDamage(); err != nil {
		return d, m, err
	}
	d.Verified, d.Repair = in.dir.ReadScrubAndRepair()
	d.Exists, err = statedir.Exists(in.cfg.DataDir)
	if errors.Is(err, fs.ErrPermission) {
		if err = in.ensureAccess(); err != nil {
			return d, m, err
		}
		d.Exists, err = statedir.Exists(in.cfg.DataDir)
	}
	if err != nil {
		return d, m, err
	}
	d.What, d.NeedsUpstream = m.What, m.NeedsUpstream
	// A new database whose initdb was interrupted at the last step holds no data, so it is created
	// again.
	if marked && !m.Complete && m.What == initdbWhat {
		d.Exists = false
	}
	switch {
	case !d.Exists:
		d.Why = "there is no data directory"
		return d, m, nil
	case !marked:
		d.Why = "kineshim has no record of creating this data directory"
	case !m.Complete:
		d.Why, d.Interrupted = "interrupted: "+m.What, true
	}
	controlErr := in.readStopped(ctx, &d)
	switch {
	case controlErr != nil && (ctx.Err() != nil || errors.Is(controlErr, postgres.ErrPrograms)):
		return d, m, controlErr
	case d.Why != "":
	case damage.LacksAccess(controlErr), damage.LacksResources(controlErr):
		return d, m, controlErr
	case controlErr != nil:
		d.Why = controlErr.Error()
	case d.SystemID != m.SystemID:
		d.Why = fmt.Sprintf("the system identifier is %d, but the data directory created here had %d", d.SystemID, m.SystemID)
	case in.lacksWAL():
		d.Why = "its WAL was moved elsewhere"
	default:
		if d.Why, err = in.checkCommitLog(ctx, d); err != nil {
			return d, m, err
		}
		d.Complete = d.Why == ""
	}
	return d, m, nil
}

// lacksWAL reports whether the WAL directory is gone, as after a clone that was interrupted when it
// had moved it aside. A symlink to a disk that isn't mounted yet counts as present.
func (in *Inspector) lacksWAL() bool {
	_, err := os.Lstat(in.dir.WALDir())
	return errors.Is(err, fs.ErrNotExist)
}

// readStopped is readControl after everything that can be repaired without a running server:
// programs of another version, and files that PostgreSQL doesn't own.
func (in *Inspector) readStopped(ctx context.Context, d *postgres.DataState) error {
	err := in.readControl(ctx, d)
	if err == nil || in.process.Running() || ctx.Err() != nil {
		return err
	}
	if err := in.ensureAccess(); err != nil {
		return err
	}
	if err := in.runner.SelectForData(ctx); err != nil {
		return err
	}
	return in.readControl(ctx, d)
}

// readControl adds the output of pg_controldata. A running server may be writing pg_control at that
// moment, so if it looks damaged, it is read again.
func (in *Inspector) readControl(ctx context.Context, d *postgres.DataState) error {
	err := in.readControlOf(ctx, in.cfg.DataDir, d)
	for range 3 {
		if err == nil || ctx.Err() != nil || !in.process.Running() {
			break
		}
		err = in.readControlOf(ctx, in.cfg.DataDir, d)
	}
	return err
}

// readControlOf is readControl for any data directory.
func (in *Inspector) readControlOf(given context.Context, dir string, d *postgres.DataState) error {
	ctx, cancel := context.WithTimeout(given, inspectTimeout)
	defer cancel()
	cmd := in.runner.Command(syscall.SIGKILL, "pg_controldata", "-D", dir)
	var out bytes.Buffer
	cmd.Stdout = &out
	var warnings []string // from version 17 on; before, warnings are among the other lines
	err := in.runner.RunCommand(ctx, cmd, func(line string) { warnings = append(warnings, line) })
	var exit *exec.ExitError
	switch {
	// Before version 18, it crashes on some invalid times.
	case errors.As(err, &exit) && exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGSEGV:
		return fmt.Errorf("pg_control is damaged: %w", err)
	case given.Err() == nil && wasInterrupted(err):
		return fmt.Errorf("%w: %w", postgres.ErrPrograms, err)
	case err != nil:
		return err
	case len(warnings) > 0:
		return fmt.Errorf("pg_control is damaged: %s", strings.Join(warnings, "; "))
	}
	return d.ParseControl(out.String())
}

// wasInterrupted reports whether a program was killed or timed out. That comes from low memory or a
// slow disk, and says nothing about the data.
func wasInterrupted(err error) bool {
	var exit *exec.ExitError
	wasKilled := errors.As(err, &exit) && !exit.Exited()
	return wasKilled || errors.Is(err, context.DeadlineExceeded)
}

// ReadAdoptable selects the programs for the database in dir, and reads its control file.
func (in *Inspector) ReadAdoptable(ctx context.Context, dir string) (postgres.DataState, error) {
	var d postgres.DataState
	if err := in.runner.SelectForDataIn(ctx, dir); err != nil {
		return d, err
	}
	err := in.readControlOf(ctx, dir, &d)
	return d, err
}
