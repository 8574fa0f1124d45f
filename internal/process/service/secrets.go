package service

import (
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"kineshim/internal/fsutil"
)

// secretFiles are the names of the files in a data directory that hold keys, passwords, tokens or
// stored values.
var secretFiles = []string{
	"*.key", "*.pem", "secrets.json", "k3s.json", "founding.json", "joining.json", "changes.jsonl",
	"settings.json", "*.secret", "host-files.json",
}

// secretDepth is the deepest directory level with such files: a witness's clusters/ID/tls.
const secretDepth = 3

// ProtectSecrets makes the secret files in a data directory private again if every user can access
// them, as after a copy through another file system or a chmod -R. Access for a group alone is the
// operator's choice. Failures are logged, because they are no reason not to serve.
func ProtectSecrets(dataDir string, log *slog.Logger) {
	// Unreadable directories are skipped here, and reported by whatever needs them.
	_ = fs.WalkDir(os.DirFS(dataDir), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case d.IsDir() && strings.Count(name, "/") >= secretDepth:
			return fs.SkipDir
		case d.Type().IsRegular() && isSecret(d.Name()):
			if info, err := d.Info(); err == nil && info.Mode().Perm()&0o007 != 0 {
				makePrivate(filepath.Join(dataDir, name), info.Mode(), log)
			}
		}
		return nil
	})
}

func isSecret(name string) bool {
	return slices.ContainsFunc(secretFiles, func(pattern string) bool {
		match, _ := filepath.Match(pattern, name) // the patterns are valid
		return match
	})
}

func makePrivate(path string, was fs.FileMode, log *slog.Logger) {
	f, err := fsutil.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err == nil {
		defer f.Close()
		err = f.Chmod(0o600)
	}
	if err != nil {
		log.Error("a secret file is accessible to every user: run chmod 600 on it", "file", path, "error", err)
		return
	}
	log.Warn("a secret file was accessible to every user; changed its mode to 0600", "file", path, "was", was)
}
