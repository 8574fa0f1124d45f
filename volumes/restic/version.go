package restic

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

const (
	selinuxLabel  = "security.selinux"
	upgradeAdvice = "replace it with the newest from https://github.com/restic/restic/releases"
)

var errSELinux = errors.New("restic 0.17 can't restore files under SELinux: " + upgradeAdvice)

// version has restic's major, minor and patch numbers.
type version [3]int

var (
	oldest = version{0, 14, 0}

	// These are the first releases with a feature.
	withSparse       = version{0, 15, 0}
	withOverwrite    = version{0, 17, 0}
	withStuckTimeout = version{0, 17, 1}
	withXattrFilter  = version{0, 18, 0}
)

func (v version) atLeast(other version) bool { return slices.Compare(v[:], other[:]) >= 0 }

// removesLabels reports whether a restore tries to remove SELinux's labels, which the kernel refuses.
func (v version) removesLabels() bool { return v.atLeast(withOverwrite) && !v.atLeast(withXattrFilter) }

// Installed returns an error unless the restic in PATH can back up and restore on this machine. It
// wraps ErrMissing if backups are impossible too.
func Installed(ctx context.Context) error {
	v, err := installedVersion(ctx)
	if err != nil {
		return err
	}
	if _, err := os.Stat("/sys/fs/selinux/enforce"); err == nil && v.removesLabels() {
		return errSELinux
	}
	return nil
}

func installedVersion(ctx context.Context) (version, error) {
	var v version
	out, err := exec.CommandContext(ctx, "restic", "version").Output()
	if err != nil {
		return v, cmp.Or(context.Cause(ctx), fmt.Errorf("%w: install the package restic (%w)", ErrMissing, err))
	}

	_, err = fmt.Sscanf(string(out), "restic %d.%d.%d", &v[0], &v[1], &v[2])
	if err != nil || !v.atLeast(oldest) {
		return v, fmt.Errorf("%w, but found %.40q: %s", ErrMissing, bytes.TrimSpace(out), upgradeAdvice)
	}
	return v, nil
}

// features returns RESTIC_FEATURES for a command.
func (r *Repository) features(ctx context.Context, command string) string {
	var flags []string
	if r.version == (version{0, 17, 0}) {
		flags = append(flags, "backend-error-redesign=false") // It has no other way to lift the request timeout.
	}

	// The view's device number varies, which would change the metadata of every file. restic plans to
	// remove this feature flag, and rejects those that it doesn't know.
	const omitDevice = "device-id-for-hardlinks"
	if command == "backup" {
		known, err := exec.CommandContext(ctx, "restic", "features").Output()
		if err == nil && bytes.Contains(known, []byte(omitDevice)) {
			flags = append(flags, omitDevice)
		}
	}
	return strings.Join(flags, ",")
}

// Incremental reports whether Restore continues from the files that are already there.
func (r *Repository) Incremental() bool { return r.version.atLeast(withOverwrite) }
