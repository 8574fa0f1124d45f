package service

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

// locksBindRootSince is the version of systemd from which a block lock also stops root's reboot.
const locksBindRootSince = 257

// ErrRefused means that systemd has rejected a reboot, and none is pending because of that call.
var ErrRefused = errors.New("systemd has refused")

// refusal matches logind's rejection as systemctl's last line: the first form in 257, the second in
// later versions. After other errors of logind, systemctl asks the service manager directly.
var refusal = regexp.MustCompile(`Call to Reboot failed: (Access denied|.* due to active block inhibitor)$`)

// BeginReboot asks systemd for an orderly reboot. After any error but ErrRefused, it may still happen.
func BeginReboot(ctx context.Context) error {
	err := systemctl(ctx, "reboot")
	if err != nil && ctx.Err() == nil && refusal.MatchString(err.Error()) {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return err
}

// ShutdownLock is an inhibitor lock; see systemd-inhibit(1).
type ShutdownLock struct {
	Who, Why string
	PID      uint32
}

func (l ShutdownLock) String() string { return fmt.Sprintf("%q (PID %d, for %q)", l.Who, l.PID, l.Why) }

// ShutdownLocks returns the locks for which systemd would refuse root's reboot.
func ShutdownLocks(ctx context.Context) ([]ShutdownLock, error) {
	version, err := systemdVersion(ctx)
	if err != nil || version < locksBindRootSince {
		return nil, err
	}

	reply, err := exec.CommandContext(ctx, "busctl", "--json=short", "call", "org.freedesktop.login1",
		"/org/freedesktop/login1", "org.freedesktop.login1.Manager", "ListInhibitors").Output()
	if err != nil {
		// A machine without logind has no locks. If we have missed one, BeginReboot returns ErrRefused.
		return nil, ctx.Err()
	}
	return parseShutdownLocks(reply)
}

func systemdVersion(ctx context.Context) (version int, _ error) {
	out, err := exec.CommandContext(ctx, "systemctl", "--version").Output()
	if err == nil {
		_, err = fmt.Sscanf(string(out), "systemd %d", &version)
	}
	if err != nil {
		return 0, fmt.Errorf("systemctl --version: %w", err)
	}
	return version, nil
}

// parseShutdownLocks parses the reply of ListInhibitors; see org.freedesktop.login1(5).
func parseShutdownLocks(reply []byte) (locks []ShutdownLock, _ error) {
	var message struct{ Data [1][]json.RawMessage }
	if err := json.Unmarshal(reply, &message); err != nil {
		return nil, fmt.Errorf("list inhibitor locks: %w", err)
	}

	for _, row := range message.Data[0] {
		var lock ShutdownLock
		var what, mode string
		var uid uint32
		if err := json.Unmarshal(row, &[]any{&what, &lock.Who, &lock.Why, &mode, &uid, &lock.PID}); err != nil {
			return nil, fmt.Errorf("list inhibitor locks: %w", err)
		}

		// The mode delay only postpones a reboot, and block-weak doesn't bind root.
		if mode == "block" && slices.Contains(strings.Split(what, ":"), "shutdown") {
			locks = append(locks, lock)
		}
	}
	return locks, nil
}
