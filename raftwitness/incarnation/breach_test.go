package incarnation

import (
	"errors"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"kineshim/internal/record"
)

func TestDamaged_AdvisesReplacementOnlyForDamage(t *testing.T) {
	for cause, want := range map[error]bool{
		syscall.EIO: true, syscall.ENOENT: true, errors.New("checksum mismatch"): true,
		syscall.EACCES: false, syscall.ENOSPC: false, syscall.EROFS: false, syscall.EMFILE: false,
	} {
		err := Damaged(&fs.PathError{Op: "read", Path: "file", Err: cause}, record.Member{Name: "a", Role: record.Data})
		if !errors.Is(err, cause) || strings.Contains(err.Error(), "shimctl node replace a") != want {
			t.Error(err)
		}
	}
}
