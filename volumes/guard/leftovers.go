package guard

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"kineshim/internal/fsutil"
	"kineshim/internal/health/observed"
	"kineshim/volumes"
)

// Kind says why a leftover exists.
type Kind string

const (
	// Replaced is a directory that SetAside has renamed.
	Replaced Kind = "replaced"
	// Download is from a restore or move that is no longer running.
	Download Kind = "download"
)

// DownloadPrefix is followed by a claim's UID.
const DownloadPrefix = ".kineshim-restore-"

var asideName = regexp.MustCompile(`\.replaced-\d{8}T\d{6}\.\d{6}Z$`)

// Leftover is a directory that no volume uses, and that stays until the operator deletes it.
type Leftover struct {
	Server string `json:"server"`
	Path   string `json:"path"`
	Kind   Kind   `json:"kind"`
	// Claim is NAMESPACE/NAME; "" if it is no longer known.
	Claim string `json:"claim,omitempty"`
	// Moved means that a move has taken all of its files along, so it has no lost writes.
	Moved bool `json:"moved,omitempty"`
}

// Observed converts the leftover for status/words.
func (l Leftover) Observed() observed.Leftover {
	return observed.Leftover{Path: l.Path, Claim: l.Claim, Download: l.Kind == Download, Moved: l.Moved}
}

// Leftovers lists this server's leftovers. It reads only the directories that contain volumes, or
// once did. If it can't read some, it returns the others' leftovers with the error.
func Leftovers(ctx context.Context, h volumes.Host, all []volumes.Volume, known volumes.Catalog) ([]Leftover, error) {
	s := search{host: h, volumes: slices.Clone(all), claims: map[string]string{},
		origins: map[string]volumes.Origin{}}
	parents, failed := s.remembered()
	parents = append(parents, h.Allowed...)

	add := func(c volumes.Claim, path string) {
		s.claims[DownloadPrefix+c.UID] = c.Ref()
		if _, _, err := h.Split(path); err == nil {
			s.claims[path] = c.Ref()
			s.origins[path] = known[c.UID].Origin
			parents = append(parents, filepath.Dir(path))
		}
	}
	for _, e := range known {
		add(e.Claim, e.Source.Path)
	}
	for _, v := range all {
		add(v.Claim, v.Path)
	}
	slices.Sort(parents)

	found := []Leftover{}
	stalled := map[string]bool{} // by storage directory, so that each costs one timeout
	for _, parent := range slices.Compact(parents) {
		storage, _, err := h.Split(anyChild(parent))
		if err != nil || stalled[storage] {
			continue
		}

		some, err := fsutil.Within(fsutil.ExternalTimeout, "list", parent, func(dir string) ([]Leftover, error) {
			return s.list(ctx, dir)
		})
		stalled[storage] = errors.Is(err, fsutil.ErrStalled)
		failed = errors.Join(failed, err)
		found = append(found, some...)

		if len(some) > 0 && parent != storage {
			failed = errors.Join(failed, s.remember(parent))
		}
	}
	return found, failed
}

// anyChild returns a path in a directory, for the methods of Host that take a volume's path.
func anyChild(dir string) string { return filepath.Join(dir, "volume") }

// search is one call of Leftovers.
type search struct {
	host    volumes.Host
	volumes []volumes.Volume
	// claims has NAMESPACE/NAME by a volume's path, and by the name of its download.
	claims map[string]string
	// origins are by a volume's path.
	origins map[string]volumes.Origin
}

func (s search) list(ctx context.Context, parent string) (found []Leftover, err error) {
	dir, err := s.host.OpenParent(anyChild(parent))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, volumes.ErrLink) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	names, err := dir.Readdirnames(0)
	slices.Sort(names)
	for _, name := range names {
		l := Leftover{Server: s.host.Server, Path: filepath.Join(parent, name)}
		uid, isDownload := strings.CutPrefix(name, DownloadPrefix)

		switch {
		case asideName.MatchString(name):
			path := asideName.ReplaceAllString(l.Path, "")
			moved, reviewErr := reviewMoved(s.host, l.Path, s.origins[path])
			err = errors.Join(err, reviewErr)
			l.Kind, l.Claim, l.Moved = Replaced, s.claims[path], moved
		case isDownload && slices.Contains(s.host.Allowed, parent) && !s.isLocked(ctx, uid):
			l.Kind = Download
			l.Claim = s.claims[name]
		}
		if l.Kind != "" && !s.hasVolume(name) {
			found = append(found, l)
		}
	}
	return found, err
}

// hasVolume reports whether an operator has pointed a PV into a leftover. It compares only the name,
// which is unique, because links may give the directory several paths.
func (s search) hasVolume(name string) bool {
	return slices.ContainsFunc(s.volumes, func(v volumes.Volume) bool { return strings.Contains(v.Path, name) })
}

// isLocked reports whether a restore or move of the claim may be running.
func (s search) isLocked(ctx context.Context, uid string) bool {
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()

	lock, err := s.host.Lock(ctx, uid, giveUp)
	if err == nil {
		lock.Close()
	}
	return errors.Is(err, context.Canceled)
}

// indexDir has a link to each subdirectory of a storage directory that has had leftovers. They are
// then still found after the catalog has dropped their deleted claim.
func (s search) indexDir() string { return filepath.Join(s.host.StateDir, "set-aside") }

func (s search) remember(parent string) error {
	if err := os.MkdirAll(s.indexDir(), 0o700); err != nil {
		return err
	}

	err := os.Symlink(parent, filepath.Join(s.indexDir(), fmt.Sprintf("%x", sha256.Sum256([]byte(parent)))))
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

func (s search) remembered() (parents []string, err error) {
	links, err := os.ReadDir(s.indexDir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	for _, link := range links {
		parent, err := os.Readlink(filepath.Join(s.indexDir(), link.Name()))
		if err != nil {
			return parents, err
		}
		parents = append(parents, parent)
	}
	return parents, err
}
