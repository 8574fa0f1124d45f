package volumes

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"kineshim/internal/fsutil"
)

// AllowedFile lists storage directories besides k3s's, one on each line. It isn't a cluster setting,
// because the daemon's user can change those.
const AllowedFile = "/etc/kineshim-volumes.conf"

// ErrNotAllowed means that a path isn't below a storage directory.
var ErrNotAllowed = errors.New("it isn't below a storage directory: add its parent to " + AllowedFile)

var (
	quotedPath = regexp.MustCompile(`^("[^"]*"|'[^']*')([\s,;]+|$)`)
	// pathEnd matches what ends a path without quotes: a comment, another path, or the line's end.
	pathEnd = regexp.MustCompile(`[\s,;]*\s#|[\s,;]+(["']?/|~|$)|$`)
)

// allow adds a storage directory.
func (h *Host) allow(dir string) {
	if dir = filepath.Clean(dir); !slices.Contains(h.Allowed, dir) {
		h.Allowed = append(h.Allowed, dir)
	}
}

// readAllowed adds the directories in AllowedFile, and notes the lines that it can't understand.
func (h *Host) readAllowed(path string) error {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff"))
		if !h.allowLine(line) {
			h.Warnings = append(h.Warnings, fmt.Errorf("line %d of %s is skipped: %.100q must be an absolute path "+
				"without wildcards, and not /", i+1, AllowedFile, line))
		}
	}
	return nil
}

// allowLine reports whether the line is valid. Names may contain spaces, # and *, so the whole line
// always counts as a directory, whose disk may be missing now. If it exists, nothing else counts.
func (h *Host) allowLine(line string) bool {
	dirs, valid := parseAllowed(line)

	if isStoragePath(line) && !slices.Contains(dirs, line) {
		h.allow(line)
		_, err := fsutil.Within(fsutil.ExternalTimeout, "stat", line, os.Lstat)
		if err == nil || errors.Is(err, fsutil.ErrStalled) {
			return true
		}
	}

	for _, dir := range dirs {
		h.allow(dir)
	}
	return valid
}

// parseAllowed understands quotes, several paths, a final /* and a comment.
func parseAllowed(line string) (dirs []string, valid bool) {
	for line != "" && line[0] != '#' {
		end := pathEnd.FindStringIndex(line)[0]
		dir := line[:end]
		if quoted := quotedPath.FindStringSubmatch(line); quoted != nil {
			end = len(quoted[1])
			dir = line[1 : end-1]
		}

		dir = strings.TrimSuffix(dir, "/*")
		if !isStoragePath(dir) || strings.ContainsAny(dir, "*?") {
			return nil, false
		}
		dirs = append(dirs, dir)
		line = strings.TrimLeft(line[end:], " \t\r,;")
	}
	return dirs, true
}

func isStoragePath(path string) bool {
	return filepath.IsAbs(path) && filepath.Clean(path) != "/" && !strings.ContainsRune(path, 0)
}

// notAllowed adds to ErrNotAllowed what is in effect, which may not be what the operator meant.
func (h Host) notAllowed() error {
	err := fmt.Errorf("%w on %s, which allows %q", ErrNotAllowed, h.Server, h.Allowed)
	if len(h.Warnings) > 0 {
		return fmt.Errorf("%w; %w", err, h.Warnings[0])
	}
	return err
}
