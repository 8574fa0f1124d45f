package restic

import "context"

// KeepsHoles reports whether the installed restic is known to restore a sparse file with its holes.
func KeepsHoles(ctx context.Context) bool {
	v, err := installedVersion(ctx)
	return err == nil && v.atLeast(withOverwrite)
}
