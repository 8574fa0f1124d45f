package restic

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"
)

const (
	exitIncomplete = 3
	// lockedText is needed because only restic 0.17 and newer have an exit code for it.
	lockedText = "unable to create lock in backend: repository is already locked"
	// maxMessageBytes limits restic's errors, of which there can be one for each file.
	maxMessageBytes = 1000
	// maxStderrBytes is enough to name about 100,000 damaged files.
	maxStderrBytes = 32 << 20
	// stuckTimeout replaces restic's 5 minutes, which a pack exceeds on a slow link or in an outage. The
	// store detects a request that makes no progress.
	stuckTimeout  = 24 * time.Hour
	headerTimeout = time.Minute
)

// job is a command of restic. All but args are optional.
type job struct {
	args     []string
	dir      string
	writes   bool
	progress func(bytes int64)
	// failFast is for a command that transfers too little to wait for the end of an outage.
	failFast bool
	// salvages lets the process read what remains of truncated packs, and continue past missing ones.
	salvages bool
	// needsAll fails the process if a file that it lists is archived, even if it doesn't read that file.
	needsAll bool
	// parent is a snapshot that only this process sees.
	parent *file
	// created gets the process's snapshot, which is only stored if the process hasn't failed.
	created func(snapshot *file, failure error)
}

// write runs a job that locks the repository, and removes stale locks if they are in its way.
func (r *Repository) write(ctx context.Context, j job) error {
	if r.options.ReadOnly {
		return errReadOnly
	}
	j.writes = true
	if _, err := r.run(ctx, j); !errors.Is(err, ErrLocked) {
		return err
	}
	if _, err := r.run(ctx, job{args: []string{"unlock"}, writes: true}); err != nil {
		return err
	}
	_, err := r.run(ctx, j)
	return err
}

// run serves the repository to one process, and returns its output.
func (r *Repository) run(ctx context.Context, j job) ([]byte, error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("listen for restic: %w", err)
	}
	s := &server{repository: r, job: j, password: rand.Text(), abort: abort}
	web := http.Server{Handler: s, ReadHeaderTimeout: headerTimeout}
	go func() { _ = web.Serve(listener) }() // If it fails, so does restic.
	out, err := r.execute(ctx, fmt.Sprintf("rest:http://kineshim:%s@%s/", s.password, listener.Addr()), j)
	// The process's connections are closed, which cancels their requests.
	err = cmp.Or(err, web.Shutdown(ctx), web.Close())
	if snapshot := s.snapshot(); snapshot != nil {
		j.created(snapshot, err)
		if err == nil {
			err = s.retry(ctx, func() error { return s.commit(ctx) })
		}
	}

	if err != nil {
		_ = s.release(ctx) // A lock that remains becomes stale.
		return nil, err
	}
	return out, s.retry(ctx, func() error { return s.release(ctx) })
}

func (r *Repository) execute(ctx context.Context, location string, j job) ([]byte, error) {
	cmd := exec.CommandContext(ctx, "restic", append([]string{"--quiet"}, j.args...)...)
	cmd.Dir = j.dir
	// Other users can read arguments, but not the environment. The caller's RESTIC_* must not apply.
	cmd.Env = []string{
		"RESTIC_REPOSITORY=" + location, "RESTIC_PASSWORD=" + r.options.Key.VolumesPassword(),
		"TMPDIR=" + cmp.Or(r.options.CacheDir, os.TempDir()), "PATH=" + os.Getenv("PATH"), "TZ=UTC",
	}
	cmd.Env = append(cmd.Env, "RESTIC_FEATURES="+r.features(ctx, j.args[0]))
	if r.version.atLeast(withStuckTimeout) {
		cmd.Args = append(cmd.Args, "--stuck-request-timeout="+stuckTimeout.String())
	}
	if j.writes {
		cmd.Args = append(cmd.Args, "--option=rest.connections=2") // each holds a pack in memory
	} else {
		cmd.Args = append(cmd.Args, "--no-lock")
	}
	if r.options.CacheDir == "" {
		cmd.Args = append(cmd.Args, "--no-cache")
	} else if err := os.MkdirAll(r.options.CacheDir, 0o700); err != nil {
		return nil, fmt.Errorf("create restic's cache: %w", err)
	} else {
		cmd.Args = append(cmd.Args, "--cache-dir="+r.options.CacheDir, "--cleanup-cache")
	}
	// The signal is sent when the thread that started the process exits.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	var stderr limitedBuffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = explain(err, stderr.kept.String())
		return nil, fmt.Errorf("restic %s: %w", j.args[0], cmp.Or(context.Cause(ctx), err))
	}
	return out, nil
}

// limitedBuffer discards what is written after about maxStderrBytes.
type limitedBuffer struct{ kept bytes.Buffer }

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if b.kept.Len() >= maxStderrBytes {
		return len(p), nil
	}
	return b.kept.Write(p)
}

// exitError is a failure that restic has reported itself.
type exitError struct {
	error
	stderr string
}

func (e *exitError) Unwrap() error { return e.error }

// explain adds restic's message to its exit status.
func explain(err error, stderr string) error {
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok || stderr == "" {
		return err
	}
	message := strings.Join(strings.Fields(stderr), " ")
	if exit.ExitCode() == exitIncomplete {
		err = ErrIncomplete
	} else if strings.Contains(message, lockedText) {
		err = ErrLocked
	}
	if len(message) > maxMessageBytes {
		message = message[:maxMessageBytes/2] + " ... " + message[len(message)-maxMessageBytes/2:]
	}
	return &exitError{fmt.Errorf("%w: %s", err, strings.ToValidUTF8(message, "?")), stderr}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}
