// Package capture shows a live volume as it was at one point in time.
//
// A scan records every file's metadata, and stages copies of the files that are changing. If the
// volume is busy, the scan is repeated while its pods are frozen. A read-only FUSE view then serves
// that record. It reads the other files from the volume, and fails a read if the file has changed.
package capture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/volumes/freezer"
	"kineshim/volumes/kept"
)

const (
	maxAttempts = 5

	viewName    = "view"
	journalName = "frozen"
)

var (
	// ErrInconsistent means that the volume could not be read at one point in time.
	ErrInconsistent = errors.New("no consistent copy is possible")
	// ErrTooBusy means that the copy doesn't fit into a pause that the pods survive.
	ErrTooBusy = errors.New("too much is changing for one pause")
	// ErrNoSpace means that staging would take space that the datastore or the kubelet needs.
	ErrNoSpace = errors.New("not enough free space to stage the files that are changing")
)

// Source is a volume to capture.
type Source struct {
	Dir *os.File
	// Pods returns the UIDs of this server's pods that mount it. It isn't called during a pause.
	Pods func(context.Context) ([]string, error)
	// Tolerance, if set, returns that of the pods that Pods has last returned.
	Tolerance func() Tolerance
	NoPause   bool
	// Exclude has the paths to leave out, as patterns for path.Match that are relative to Dir.
	Exclude []string
	// WorkDir belongs to root, and to one Run at a time. Its file system holds the staged copies.
	WorkDir string
	// Kept is on WorkDir's file system. It is cleared if an attempt fails for lack of space.
	Kept kept.Store
	// KeepAs, if set, is the claim's UID, under which the staged copies stay in Kept for the next Run.
	KeepAs string
}

// Result describes a capture.
type Result struct {
	At                 time.Time
	Pause              time.Duration // the longest one
	Files              int
	Bytes, StagedBytes int64
	DiskBytes          int64 // Bytes without holes
	Attempts           int
	// Mounts are the mount points inside the volume, which are left out.
	Mounts []string
	// Unmatched are the patterns of Source.Exclude that left nothing out.
	Unmatched []string
	// Torn is only set with NoPause. It is a file that kept changing, so this isn't a point in time.
	Torn string
}

// Upload saves dir. What it has read is valid unless a read failed. It must read from another
// process: one that is killed while it waits for its own FUSE server never exits.
type Upload func(ctx context.Context, dir string, captured Result) error

// run is what the attempts to capture one volume share.
type run struct {
	Source
	upload    Upload
	attempts  int
	missed    map[string]bool // the paths that changed before their upload
	rewritten map[string]bool // the paths that were mistaken for logs
	slowest   fileCost        // since the last scan before the pause began

	lackedSpace bool // for a copy, in this attempt
}

// group has the volumes that share a pause. Its Source is the first one's.
type group struct {
	Source
	runs  []*run
	pause time.Duration // the longest one
}

// Run calls upload with a directory that shows the volume at one point in time, and does so again if
// a file changed before it was read.
func Run(ctx context.Context, source Source, upload Upload) (last Result, err error) {
	err = RunTogether(ctx, []Source{source}, []Upload{func(ctx context.Context, dir string, captured Result) error {
		last = captured
		return upload(ctx, dir, captured)
	}})
	return last, err
}

// RunTogether is Run for several volumes at the same point in time, with an upload for each. A retry
// repeats all uploads. The sources must have the same Pods, Tolerance, NoPause and Kept.
func RunTogether(ctx context.Context, sources []Source, uploads []Upload) error {
	g := &group{Source: sources[0]}
	for i, source := range sources {
		if err := Cleanup(source.WorkDir); err != nil {
			return err
		}
		if err := os.MkdirAll(filepath.Join(source.WorkDir, viewName), 0o700); err != nil {
			return err
		}
		g.runs = append(g.runs,
			&run{Source: source, upload: uploads[i], missed: map[string]bool{}, rewritten: map[string]bool{}})
	}

	for number := 1; ; number++ {
		err := g.attempt(ctx, number)
		retry := errors.Is(err, ErrInconsistent)

		// Deleting takes time, so it is done here and not during a pause.
		lackedSpace := slices.ContainsFunc(g.runs, func(r *run) bool { return r.lackedSpace })
		if err != nil && lackedSpace && !g.Kept.IsEmpty() {
			retry = retry || errors.Is(err, ErrNoSpace)
			err = errors.Join(err, g.Kept.Clear())
		}

		if !retry || number == maxAttempts {
			return err
		}
		time.Sleep(freezer.Gap)
	}
}

// Cleanup thaws the pods and removes the view of a Run that was killed.
func Cleanup(workDir string) error {
	return errors.Join(freezer.Recover(filepath.Join(workDir, journalName)), unmount(filepath.Join(workDir, viewName)))
}

func (g *group) attempt(ctx context.Context, number int) error {
	var p pass
	for _, r := range g.runs {
		r.attempts = number
		r.lackedSpace = false
		staging := newStaging(r.WorkDir)
		defer staging.keepOnly(nil)
		p = append(p, &scan{run: r, staging: staging})
	}

	p, err := g.capture(ctx, p)
	if err != nil {
		return err
	}
	for _, s := range p {
		_ = s.keep() // a copy that isn't kept is written again, which is no reason to fail a backup
	}

	mayBeTorn := g.NoPause && number > 1
	if p.changed() != "" && !mayBeTorn {
		return fmt.Errorf("%w: %q is written by a process outside the claim's pods; "+
			"stop that process, or turn the pause off for this claim", ErrInconsistent, p.changed())
	}

	// The smallest volume is first, so that it doesn't depend on a long upload.
	results := map[*scan]Result{}
	for _, s := range p {
		results[s] = s.result(g.pause)
	}
	slices.SortStableFunc(p, func(a, b *scan) int { return cmp.Compare(results[a].Bytes, results[b].Bytes) })
	for _, s := range p {
		if err := s.save(ctx, results[s]); err != nil {
			return err
		}
		s.staging.keepOnly(nil)
	}
	return nil
}

func (s *scan) result(pause time.Duration) Result {
	result := Result{At: s.start, Pause: pause, Attempts: s.attempts, Mounts: s.mounts, Torn: s.changed}
	result.Unmatched = slices.DeleteFunc(slices.Clone(s.Exclude), func(pattern string) bool { return s.matched[pattern] })

	for id, f := range s.files {
		if f.is(unix.S_IFREG) {
			result.Files++
			result.Bytes += f.stat.Size
			result.DiskBytes += s.dataBytes(f)
		}
		if s.staging.copies[id] != nil {
			result.StagedBytes += f.stat.Size
		}
	}
	return result
}

// save serves the scan to its upload.
func (s *scan) save(ctx context.Context, result Result) error {
	dir := filepath.Join(s.WorkDir, viewName)
	missed, err := serve(ctx, s, dir, func() error { return s.upload(ctx, dir, result) })
	if len(missed) == 0 {
		return err
	}

	for _, path := range missed {
		s.missed[path] = true
	}
	return fmt.Errorf("%w: %q changed before it was uploaded; check the free space in %s, "+
		"or back up when the application is less busy", ErrInconsistent, missed[0], s.WorkDir)
}
