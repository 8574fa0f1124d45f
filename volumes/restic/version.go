package restic

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"slices"
)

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

// Installed returns an error that wraps ErrMissing unless a suitable restic is in PATH.
func Installed(ctx context.Context) error {
	_, err := installedVersion(ctx)
	return err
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

const upgradeAdvice = "download the newest from https://github.com/restic/restic/releases, and install it as " +
	"/usr/local/bin/restic"

// Incremental reports whether Restore continues from the files that are already there.
func (r *Repository) Incremental() bool { return r.version.atLeast(withOverwrite) }
