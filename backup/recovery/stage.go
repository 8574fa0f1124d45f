// Package recovery restores a backup into a new cluster. kineshim init reads it as a Source, and
// stages it in the data directory. The node's Worker restores it once the cluster is complete.
//
// Each step that is left is a file in the stage, which is deleted when the step is done.
package recovery

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"kineshim/backup/catalog"
	"kineshim/internal/bytesize"
	"kineshim/internal/config"
	"kineshim/internal/fsutil"
)

// The stage's directory, and its files.
const (
	stageDir = "recovery"
	// planFile is written last and deleted first. Without it, the other files mean nothing.
	planFile     = "plan.json"
	snapshotFile = "keys.snapshot"
	// sectionSuffix follows a section's name, and dumpSuffix a database's.
	sectionSuffix, dumpSuffix = ".yaml", ".dump"
	// emptySuffix is for the ID that a database had before its restore, which gives it a new one.
	emptySuffix = ".empty"
	// settingsSuffix is for the settings that belong to a dump, and skippedSuffix for what its restore
	// has left out. The operator deletes that.
	settingsSuffix, skippedSuffix = ".settings", ".skipped"
	// originStep is a copy of the backup's sections, for storing plan.Origin.
	originStep = "origin"
)

// plan describes a stage.
type plan struct {
	// Cluster is the new cluster's ID.
	Cluster string `json:"cluster"`
	// From and History name the backup.
	From    string `json:"from"`
	History string `json:"history"`
	// Revision and Keys are the snapshot's.
	Revision int64 `json:"revision"`
	Keys     int64 `json:"keys"`
	// Origin is what the new history records about the backup.
	Origin catalog.Entry `json:"origin,omitzero"`
}

// stage is the path of the directory.
type stage string

func stageIn(dataDir string) stage { return stage(filepath.Join(dataDir, stageDir)) }

func (s stage) path(name string) string { return filepath.Join(string(s), name) }

// has counts a file that can't be examined, so that its step reports the error.
func (s stage) has(name string) bool {
	_, err := os.Lstat(s.path(name))
	return !errors.Is(err, fs.ErrNotExist)
}

// databases returns those that have a file with the suffix.
func (s stage) databases(suffix string) (names []string, _ error) {
	files, err := os.ReadDir(string(s))
	for _, f := range files {
		if name, ok := strings.CutSuffix(f.Name(), suffix); ok {
			names = append(names, name)
		}
	}
	return names, err
}

func (s stage) readPlan() (p plan, _ error) {
	text, err := os.ReadFile(s.path(planFile))
	if err == nil {
		err = json.Unmarshal(text, &p)
	}
	return p, err
}

// finish records that a step is done.
func (s stage) finish(name string) error {
	if err := fsutil.Remove(s.path(name)); err != nil {
		return err
	}
	return fsutil.SyncDir(string(s))
}

func (s stage) create(name string, write func(io.Writer) error) error {
	f, err := fsutil.OpenFile(s.path(name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	out := bufio.NewWriter(f)
	return cmp.Or(write(out), out.Flush(), f.Sync(), f.Close())
}

// Discard deletes the stage in a data directory, if there is one.
func Discard(dataDir string) error {
	s := stageIn(dataDir)
	if !s.has("") {
		return nil
	}
	if err := s.finish(planFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	root, err := os.OpenRoot(dataDir) // the caller may be root, and the directory is the service's
	if err != nil {
		return err
	}
	defer root.Close()
	return root.RemoveAll(stageDir)
}

// Restoring reports whether this node is about to restore keys or databases. It is false for
// databases that the Worker has stopped waiting for.
func Restoring(dataDir string) bool {
	s := stageIn(dataDir)
	databases, _ := s.databases(dumpSuffix) // the Worker reports that
	return s.has(planFile) && (s.has(snapshotFile) || len(databases) > 0 && s.has(config.BackupSection+sectionSuffix))
}

// CheckSpace returns an error unless the data directory, which need not exist, has space for the
// stage and its restore.
func (src *Source) CheckSpace(dataDir string) error {
	// The stage, the engine's verified copy, the table and its WAL.
	need := 4 * src.data.Size
	for _, d := range src.dumps {
		need += 3 * d.size
	}
	dir := dataDir
	usage, err := fsutil.SpaceOf(dir)
	for errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		usage, err = fsutil.SpaceOf(dir)
	}
	if err == nil && usage.Free < need {
		return fmt.Errorf("restoring the backup takes about %s in %s, and %s are free: free some space, "+
			"or use another --data-dir", bytesize.Format(need), dataDir, bytesize.Format(usage.Free))
	}
	return err
}

// Stage stores the source for a cluster's Worker, in a data directory that has no stage. The caller
// gives the files to the service.
func (src *Source) Stage(ctx context.Context, dataDir, cluster string) error {
	if err := src.stage(ctx, stageIn(dataDir), cluster); err != nil {
		return errors.Join(fmt.Errorf("store the backup in %s: %w", dataDir, err), Discard(dataDir))
	}
	return fsutil.SyncDir(dataDir)
}

func (src *Source) stage(ctx context.Context, s stage, cluster string) error {
	if err := fsutil.MkdirAll(string(s), 0o700); err != nil {
		return err
	}
	if err := s.create(snapshotFile, func(w io.Writer) error { return src.keys.Write(ctx, w) }); err != nil {
		return err
	}
	for _, d := range src.dumps {
		if err := s.create(d.Database+dumpSuffix, d.write); err != nil {
			return err
		}
		if err := fsutil.WriteDurably(s.path(d.Database+settingsSuffix), d.settings, 0o600); err != nil {
			return err
		}
	}
	for name, x := range src.settings {
		if err := s.storeSettings(name, x); err != nil {
			return err
		}
	}
	h := src.keys.Header
	text, err := json.Marshal(plan{
		Cluster: cluster, From: src.from, History: string(src.data.Base.History), Revision: h.Revision, Keys: h.Keys,
		Origin: src.origin(),
	})
	if err != nil {
		return err
	}
	return fsutil.WriteDurably(s.path(planFile), text, 0o600)
}

// storeSettings writes YAML that names copies of its files, so that an operator can correct it.
func (s stage) storeSettings(name string, x staged) error {
	var text []byte
	for _, section := range x.Names {
		err := x.ReplacePaths(section, func(key, path string) (string, error) {
			content, ok := x.files[path]
			if !ok { // the old cluster couldn't read it either
				return path, nil
			}
			return s.path(key), fsutil.WriteDurably(s.path(key), content, 0o600)
		})
		if err != nil {
			return err
		}
		text = append(text, x.Text(section)...)
	}
	return fsutil.WriteDurably(s.path(name+sectionSuffix), text, 0o600)
}
