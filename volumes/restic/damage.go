package restic

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// maxNamedFiles limits the message of a DamagedError.
const maxNamedFiles = 10

// DamagedError means that Restore has extracted everything except Files, whose data is damaged or
// missing in the repository.
type DamagedError struct {
	// Dir has the volume's files, and is durable. The caller may rename it.
	Dir string
	// Files are relative to Dir, and sorted. Each is absent or has wrong content. A directory stands
	// for everything in it.
	Files []string
}

func (e *DamagedError) Error() string {
	var names []string
	for _, name := range e.Files[:min(len(e.Files), maxNamedFiles)] {
		names = append(names, strconv.Quote(name))
	}
	if more := len(e.Files) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return fmt.Sprintf("the backup of %s is damaged; all other files are in %s", strings.Join(names, ", "), e.Dir)
}

// These match restic's messages, because restic 0.14 has no JSON for a restore. A message that they
// don't match makes the restore an ordinary failure.
var (
	failureCount  = regexp.MustCompile(`\nFatal: There were (\d+) errors\s*$`)
	undecryptable = regexp.MustCompile(
		`(?s)^[^/]+/(.+?): (?:decrypting blob [^:]+ failed: )?(?:ciphertext verification failed|nonce is invalid)$`)
	// notCreated follows if no part of a file was intact: restic can't set its metadata, or link to it.
	notCreated = regexp.MustCompile(`(?s)^[^/]+/(.+?): (?:Lchown: |CreateHardlink: )?` +
		`(?:(lchown|link|xattr\.Set) /.*|UtimesNano): no such file or directory$`)
)

// fileFailures returns "PATH: REASON" for each error of a restore that has run to its end, and nothing
// if that list may be incomplete. The paths are relative to the restore's target.
func fileFailures(stderr string) []string {
	count := failureCount.FindStringSubmatch(stderr)
	if count == nil {
		return nil
	}

	failures := strings.Split("\n"+strings.TrimSuffix(stderr, count[0]), "\nignoring error for /")[1:]
	if strconv.Itoa(len(failures)) != count[1] {
		return nil
	}
	return failures
}

// damagedFiles returns paths within the volume, and nothing unless damaged data explains every failure.
func damagedFiles(failures []string) []string {
	damaged := map[string]bool{}
	for _, failure := range failures {
		if match := undecryptable.FindStringSubmatch(failure); match != nil {
			damaged[match[1]] = true
			continue
		}

		match := notCreated.FindStringSubmatch(failure)
		if match == nil {
			return nil
		}
		// The file that a hard link refers to has had its own failure, which was checked before.
		isLinkToDamaged := match[2] == "link" && len(damaged) > 0
		if !damaged[match[1]] && !isLinkToDamaged {
			return nil
		}
		damaged[match[1]] = true
	}
	return slices.Sorted(maps.Keys(damaged))
}

// damagedError adds the hard links to the damaged files, of which restic reports only one name.
func damagedError(dir string, files []string) error {
	inodes := map[uint64]bool{}
	for _, name := range files {
		if info, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			inodes[statOf(info).Ino] = true
		}
	}

	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && inodes[statOf(info).Ino] {
			files = append(files, strings.TrimPrefix(path, dir+"/"))
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("list the damaged files: %w", err)
	}

	slices.Sort(files)
	return &DamagedError{Dir: dir, Files: slices.Compact(files)}
}
