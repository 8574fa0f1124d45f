package probe

import (
	"errors"
	"io/fs"
	"os"
	"testing"
)

func TestSystemd_SkippedWhenNotRunning(t *testing.T) {
	if err := systemdRuns(func(string) (fs.FileInfo, error) { return nil, os.ErrNotExist }); !errors.Is(err,
		ErrNoSystemd) {
		t.Errorf("without systemd: %v", err)
	}
	if err := systemdRuns(func(string) (fs.FileInfo, error) { return nil, nil }); err != nil {
		t.Errorf("with systemd: %v", err)
	}
}
