package store

import (
	"fmt"
	"io/fs"
	"strings"
)

// CheckName rejects a name that isn't "FILE", "FOLDER/FILE" or a path below Volumes, so that none can
// leave the destination.
func CheckName(name string) error {
	if !fs.ValidPath(name) || name == "." || strings.Count(name, "/") > 1 && !InVolumes(name) {
		return fmt.Errorf("%q is not a valid object name", name)
	}
	return nil
}

// InVolumes reports whether a name is below Volumes.
func InVolumes(name string) bool { return strings.HasPrefix(name, Volumes+"/") }
