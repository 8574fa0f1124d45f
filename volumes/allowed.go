package volumes

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"kineshim/internal/cli/textinput"
	"kineshim/internal/fsutil"
)

// AllowedFile lists storage directories besides k3s's, one on each line. It isn't a cluster setting,
// because the daemon's user can change those.
const AllowedFile = "/etc/kineshim-volumes.conf"

// ErrNotAllowed means that a path isn't below a storage directory.
var ErrNotAllowed = errors.New("it isn't below a storage directory: add its parent to " + AllowedFile)

var (
	lineEnd    = regexp.MustCompile(`\r*\n|\r`)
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
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	for i, line := range lineEnd.Split(toUTF8(content), -1) {
		line = strings.TrimLeftFunc(line, func(r rune) bool { return unicode.IsSpace(r) || textinput.IsInvisible(r) })
		if err := h.allowLine(strings.TrimSpace(line)); err != nil {
			h.Warnings = append(h.Warnings, fmt.Errorf("line %d of %s %w", i+1, AllowedFile, err))
		}
	}
	return nil
}

// toUTF8 converts UTF-16, unless a shell has appended a line in UTF-8, which would turn into garbage.
func toUTF8(content []byte) string {
	endsAsUTF8 := bytes.HasSuffix(content, []byte("\n")) && !bytes.HasSuffix(content, []byte("\x00\n"))
	if endsAsUTF8 {
		return string(content)
	}
	return string(textinput.Lenient(content))
}

// allowLine returns what is wrong with the line. Names may contain spaces, # and *, so the whole line
// always counts as a directory, whose disk may be missing now. If it exists, nothing else counts.
func (h *Host) allowLine(line string) error {
	if strings.ContainsRune(line, 0) {
		return errors.New("is skipped: the file is partly UTF-16, or damaged: write it again as UTF-8")
	}
	dirs, valid := parseAllowed(line)

	if isStoragePath(line) && !slices.Contains(dirs, line) {
		h.allow(line)
		if mayExist(line) {
			return nil
		}
	}

	if !valid {
		if why := whyMisleading(line); why != "" {
			return fmt.Errorf("is skipped: %.100q has %s", line, why)
		}
		return fmt.Errorf("is skipped: %.100q must be an absolute path without wildcards, and not /", line)
	}

	var problem error
	for _, dir := range dirs {
		h.allow(dir)
		if why := whyMisleading(dir); why != "" && !mayExist(dir) {
			problem = fmt.Errorf("names %.100q, which doesn't exist, and has %s", dir, why)
		}
	}
	return problem
}

func mayExist(path string) bool {
	_, err := fsutil.Within(fsutil.ExternalTimeout, "stat", path, os.Lstat)
	return err == nil || errors.Is(err, fsutil.ErrStalled)
}

// whyMisleading returns "" unless the text differs from what an editor shows. Such a path isn't
// corrected, because that could allow a directory that nobody has named.
func whyMisleading(text string) string {
	if strings.ContainsRune(text, utf8.RuneError) { // invalid bytes, or half a character of UTF-16
		return "bytes that are damaged or in an older encoding: save the file as UTF-8"
	}
	why, _ := textinput.FirstLookalike(text)
	return why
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
	return filepath.IsAbs(path) && filepath.Clean(path) != "/"
}

// notAllowed adds to ErrNotAllowed what is in effect, which may not be what the operator meant.
func (h Host) notAllowed() error {
	err := fmt.Errorf("%w on %s, which allows %q", ErrNotAllowed, h.Server, h.Allowed)
	if len(h.Warnings) > 0 {
		return fmt.Errorf("%w; %w", err, h.Warnings[0])
	}
	return err
}
