package layering

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// gRPC's ResetConnectBackoff iterates over a map that a running connection attempt may write to
// (v1.85.0), which crashes the process.
func TestResetConnectBackoff_NeverCalled(t *testing.T) {
	files := 0
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		b, err := os.ReadFile(path)
		files++
		if strings.Contains(string(b), ".ResetConnectBackoff(") {
			t.Errorf("%s calls ResetConnectBackoff", path)
		}
		return err
	})
	if err != nil || files < 100 {
		t.Errorf("%d files: %v", files, err)
	}
}
