package join

import (
	"fmt"
	"path/filepath"

	"kineshim/internal/fsutil"
	"kineshim/internal/process/service"
)

// ConfigFile is the configuration of a machine that joins.
type ConfigFile struct {
	Path string
	// Text is what to write; nil if the file exists and stays as it is.
	Text []byte
}

// Save writes the configuration. Only root and the service that dataDir belongs to can read it.
func (f ConfigFile) Save(dataDir string) error {
	if f.Text == nil {
		return nil
	}
	_, gid, err := service.Owner(dataDir)
	if err == nil {
		err = fsutil.MkdirAll(filepath.Dir(f.Path), 0o750)
	}
	if err == nil {
		err = fsutil.WriteDurablyAs(f.Path, f.Text, 0o640, -1, gid)
	}
	if err != nil {
		return fmt.Errorf("write the configuration: %w", err)
	}
	return nil
}

// Own chowns the files that root has created in dataDir to the service that owns it, and lets that
// service read the configuration.
func (f ConfigFile) Own(dataDir string) error {
	if err := service.ChownToOwner(dataDir); err != nil {
		return err
	}
	return service.ShareConfig(f.Path, dataDir)
}
