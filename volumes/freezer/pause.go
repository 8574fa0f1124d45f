package freezer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"kineshim/internal/fsutil"
)

const (
	// Limit leaves a loaded machine one second to keep the promised 10 s.
	Limit = 9 * time.Second
	// Gap lets a pod catch up between two pauses.
	Gap = 500 * time.Millisecond
	// lockTimeout is enough for a rest and several other pauses.
	lockTimeout = MaxRest + time.Minute
	// startTimeout is for systemd to create the timer's scope. Nothing is frozen meanwhile.
	startTimeout = 30 * time.Second
	pollInterval = 2 * time.Millisecond
)

// ErrExpired means that the pods weren't frozen for the whole work, whose result is worthless.
var ErrExpired = errors.New("the pause ended before the copy was complete")

// timerScript freezes, and thaws when its input closes or the time is up. If the caller froze, it
// could hang first, and freeze after the timer has expired. Its arguments are the seconds, and for
// each cgroup a file and two values. The braces make sh read all of it before cat takes the input.
const timerScript = `{
trap : HUP INT TERM PIPE
freeze() { while [ $# -gt 0 ]; do echo "$2" >"$1" || [ ! -d "${1%/*}" ] || return; shift 3; done; }
thaw() { while [ $# -gt 0 ]; do echo "$3" >"$1"; shift 3; done; }
seconds=$1; shift
echo -1000 2>/dev/null >/proc/$$/oom_score_adj || echo 0 2>/dev/null >/proc/$$/oom_score_adj
echo && freeze "$@" && timeout "$seconds" cat
thaw "$@"
exit
}
`

// Pause runs work while the cgroups are frozen, and returns how long they were. Three things thaw
// them, each without the others: a timer process outside our unit, this process even if work hangs,
// and Recover with the same journal. A cgroup that someone else has frozen stays frozen.
func Pause(ctx context.Context, cgroups []Cgroup, journal string, limit time.Duration,
	work func(context.Context) error) (time.Duration, error) {
	for _, c := range cgroups {
		dir, err := os.Open(string(c))
		if err == nil {
			defer dir.Close()
			err = lock(ctx, dir)
		}
		if unlessRemoved(err) != nil {
			return 0, fmt.Errorf("lock %s: %w", c, err)
		}
	}
	if err := AwaitRest(ctx, cgroups); err != nil {
		return 0, err
	}

	ours, err := running(cgroups)
	if err != nil {
		return 0, err
	}
	args := []string{"sh", "-s", fmt.Sprint(limit.Seconds())}
	var lines []byte
	for _, c := range ours {
		args = append(args, c.controlFile(), c.version().freeze, c.version().thaw)
		lines = fmt.Appendln(lines, c)
	}
	if err := os.WriteFile(journal, lines, 0o600); err != nil {
		return 0, err
	}
	stopTimer, err := startTimer(ctx, args)
	if err != nil {
		return 0, errors.Join(fmt.Errorf("start the thaw timer: %w", err), Recover(journal))
	}
	start := time.Now()
	ctx, cancel := context.WithTimeoutCause(ctx, limit, ErrExpired)
	thawed := make(chan error, 1)
	var timerErr error
	context.AfterFunc(ctx, func() {
		// Thaw while the timer still protects the pods, and again in case it was still freezing.
		err := thaw(ours)
		timerErr = stopTimer()
		thawed <- errors.Join(err, Recover(journal))
	})
	err = whileFrozen(ctx, cgroups, work)
	cancel()
	thawErr := <-thawed
	if err != nil {
		err = errors.Join(err, timerErr)
	}
	return time.Since(start), errors.Join(err, thawErr)
}

// lock makes the backups of one pod's volumes take turns. Find's order prevents a deadlock.
func lock(ctx context.Context, dir *os.File) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := fsutil.TryLock(dir); !errors.Is(err, fsutil.ErrLocked) {
		return err
	}

	ctx, cancel := context.WithTimeoutCause(ctx, lockTimeout, errors.New("another backup of this pod hangs; stop it"))
	defer cancel()
	if err := fsutil.Lock(ctx, dir); err != nil {
		return err
	}
	time.Sleep(Gap) // the other backup's pause has just ended
	return nil
}

// startTimer returns when the timer starts to freeze. stop kills it, and returns its error output.
func startTimer(ctx context.Context, args []string) (stop func() error, err error) {
	if _, err := os.Stat("/run/systemd/system"); err == nil {
		args = append([]string{"systemd-run", "--scope", "--quiet", "--collect",
			"--description=kineshim thaw timer"}, args...)
	}
	var stderr strings.Builder
	cmd := exec.Command(args[0], args[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Stderr = &stderr
	cmd.WaitDelay = time.Second
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	kill := func() {
		_ = cmd.Process.Kill() // fails only if it has exited
		input.Close()
	}
	stop = func() error {
		kill()
		_ = cmd.Wait() // reports our signal
		if stderr.Len() > 0 {
			return errors.New(strings.TrimSpace(stderr.String()))
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, kill)()
	if _, err = io.WriteString(input, timerScript); err == nil {
		_, err = output.Read(make([]byte, 1))
	}
	if err != nil {
		return nil, errors.Join(err, ctx.Err(), stop())
	}
	return stop, nil
}

func whileFrozen(ctx context.Context, cgroups []Cgroup, work func(context.Context) error) error {
	for {
		left, err := running(cgroups)
		if err != nil {
			return err
		}
		if len(left) == 0 {
			break
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%s did not freeze: %w", left[0], context.Cause(ctx))
		}
		time.Sleep(pollInterval)
	}
	workErr := work(ctx)
	left, err := running(cgroups)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case len(left) > 0:
		return ErrExpired
	}
	return errors.Join(workErr, err)
}

// Recover thaws what an interrupted Pause has left frozen.
func Recover(journal string) error {
	lines, err := os.ReadFile(journal)
	if err != nil {
		return unlessRemoved(err)
	}
	var cgroups []Cgroup
	for line := range strings.Lines(string(lines)) {
		if dir, complete := strings.CutSuffix(line, "\n"); complete {
			cgroups = append(cgroups, Cgroup(dir))
		}
	}
	if err := thaw(cgroups); err != nil {
		return err
	}
	return os.Remove(journal)
}

func thaw(cgroups []Cgroup) (err error) {
	for _, c := range cgroups {
		err = errors.Join(err, c.thaw())
	}
	return err
}
