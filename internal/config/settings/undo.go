package settings

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"kineshim/internal/fsutil"
	"kineshim/internal/fsutil/checkedjson"
)

// undoName is the file with the changes that were last requested on this member, newest first.
const undoName = "undo.json"

// revert undoes one change. It is stored before the change, which may then fail.
type revert struct {
	Cluster string `json:"cluster"`
	// Before are the sections that the change replaces, and After their new YAML.
	Before map[string]section `json:"before"`
	After  map[string]string  `json:"after"`
}

// lastRevert returns the revert of the newest change that is still in effect; nil if there is none.
func (s Snapshot) lastRevert() (*revert, error) {
	var all []revert
	b, err := fsutil.ReadFile(filepath.Join(s.dir, undoName))
	if err == nil {
		err = checkedjson.Unmarshal(b, &struct {
			Changes *[]revert `json:"changes"`
		}{&all})
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the previous settings: %w", err)
	}
	for _, r := range all {
		inEffect := r.Cluster == s.doc.Cluster
		for name, after := range r.After {
			inEffect = inEffect && r.withoutOwned(name, s.doc.Sections[name].YAML) == r.withoutOwned(name, after)
		}
		if inEffect {
			return &r, checkNames(r.Before)
		}
	}
	return nil, nil
}

func (s Snapshot) proposeUndo() (map[string]section, error) {
	r, err := s.lastRevert()
	if err == nil && r == nil {
		err = errors.New("there is nothing to undo here: run this on the server where the last change was made")
	}
	if err != nil {
		return nil, err
	}

	proposal := map[string]section{}
	for name, x := range r.Before {
		x.YAML = r.withoutOwned(name, x.YAML)
		proposal[name] = x
	}
	_, err = s.keepOwned(proposal, true)
	return proposal, err
}

// prepareUndo stores what the proposal replaces. It keeps the last revert, in case the proposal is refused.
func (s Snapshot) prepareUndo(proposal map[string]section) error {
	all := []revert{{Cluster: s.doc.Cluster, Before: map[string]section{}, After: map[string]string{}}}
	for name, x := range proposal {
		old := s.doc.Sections[name]
		all[0].Before[name], all[0].After[name] = section{YAML: old.YAML, Files: old.Files}, x.YAML
	}
	if last, err := s.lastRevert(); last != nil && err == nil { // a damaged file must not prevent changes
		all = append(all, *last)
	}
	b, err := json.MarshalIndent(map[string]any{"changes": all}, "", "  ")
	if err == nil {
		err = fsutil.MkdirAll(s.dir, 0o700)
	}
	if err == nil {
		err = fsutil.Replace(filepath.Join(s.dir, undoName), checkedjson.Seal(b), 0o600, -1, -1, true)
	}
	if err != nil {
		return fmt.Errorf("store the previous settings: %w", err)
	}
	return nil
}
