package store

import (
	"fmt"
	"io/fs"
	"strings"
)

// CheckName rejects a name that isn't "FILE" or "FOLDER/FILE", so that none can leave the destination.
func CheckName(name string) error {
	if !fs.ValidPath(name) || name == "." || strings.Count(name, "/") > 1 {
		return fmt.Errorf("%q is not a valid object name", name)
	}
	return nil
}
