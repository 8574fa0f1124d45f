package restic

import "fmt"

// DamagedError means that Restore has extracted everything except Files, whose data is damaged or
// missing in the repository.
type DamagedError struct {
	// Dir has the volume's files, and is durable. The caller may rename it.
	Dir string
	// Files are relative to Dir, and sorted. Each is absent or has wrong content.
	Files []string
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("the backup of %q is damaged; all other files are in %s", e.Files, e.Dir)
}
