package settings

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/bits"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/fsutil"
	"kineshim/internal/fsutil/checkedjson"
)

const (
	// dirName is the directory of the document and of the files that it names.
	dirName      = "settings"
	documentName = "settings.json"
)

// Version orders the changes of one section. Generation and Epoch are the cluster record's when the
// primary made the change.
type Version struct {
	Generation uint64 `json:"generation,omitempty"`
	Epoch      uint64 `json:"epoch"`
	Counter    uint64 `json:"counter"`
}

func (v Version) after(w Version) bool {
	return cmp.Or(cmp.Compare(v.Generation, w.Generation), cmp.Compare(v.Epoch, w.Epoch),
		cmp.Compare(v.Counter, w.Counter)) > 0
}

// section is one top-level key. It is stored and sent as JSON.
type section struct {
	// Restored is Change.Restored. Only proposals have it.
	Restored bool `json:"restored,omitempty"`
	// Replaces, if not nil, is the version that the primary must still have. Only proposals have it.
	Replaces *Version `json:"replaces,omitempty"`
	Version  Version  `json:"version"`
	// YAML is the key with its value; "" if it was unset. In place of paths, it has keys of Files.
	YAML string `json:"yaml,omitempty"`
	// Files has the contents by name. A changed content gets a new name.
	Files map[string][]byte `json:"files,omitempty"`
}

// document is the stored format.
type document struct {
	Cluster  string             `json:"cluster"`
	Sections map[string]section `json:"sections"`
}

// Snapshot is a member's copy of the cluster settings at one moment. The zero value has none.
type Snapshot struct {
	// dir has the files.
	dir string
	doc document
}

// Read returns the settings in a member's directory. After an error, the result is empty.
func Read(memberDir string) (Snapshot, error) {
	s := Snapshot{dir: filepath.Join(memberDir, dirName)}
	path := filepath.Join(s.dir, documentName)
	b, err := fsutil.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	var doc document
	if err == nil {
		err = checkedjson.Unmarshal(b, &doc)
	}
	if err == nil {
		err = checkNames(doc.Sections)
	}
	if err != nil {
		return s, fmt.Errorf("read the cluster settings in %s: %w", path, err)
	}
	s.doc = doc
	return s, nil
}

// Names returns the sections that are set, sorted.
func (s Snapshot) Names() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.doc.Sections)), func(name string) bool { return !s.Has(name) })
}

// Has reports whether a section is set.
func (s Snapshot) Has(name string) bool { return s.doc.Sections[name].YAML != "" }

// parse returns a section that names this member's copies of its files, and no other file.
func (s Snapshot) parse(name string) (config.Sections, error) {
	stored := s.doc.Sections[name]
	parsed, err := config.ParseSections("this version can't read them", []byte(stored.YAML))
	if _, err = configcheck.Parsed(err); err != nil {
		return parsed, err
	}
	if !slices.Equal(parsed.Names, []string{name}) {
		return parsed, fmt.Errorf("they contain other sections: %v", parsed.Names)
	}
	err = parsed.ReplacePaths(name, func(_, file string) (string, error) {
		if _, ok := stored.Files[file]; !ok {
			return "", errors.New("the file's content is missing")
		}
		return filepath.Join(s.dir, file), nil
	})
	return parsed, err
}

// Text returns the sections that this version can read, as YAML.
func (s Snapshot) Text() string {
	var b strings.Builder
	for _, name := range s.Names() {
		if parsed, err := s.parse(name); err == nil {
			b.WriteString(parsed.Text(name))
		}
	}
	return b.String()
}

// Unfit has the reason for each section that can't be used on this machine.
type Unfit map[string]error

// Warnings describes them, one line each.
func (u Unfit) Warnings() (all []string) {
	for _, name := range slices.Sorted(maps.Keys(u)) {
		all = append(all, fmt.Sprintf("the cluster settings for %s don't fit this machine, which uses its own file "+
			"instead: %s", name, strings.Join(strings.Fields(u[name].Error()), " ")))
	}
	return all
}

// Override returns a data node's configuration with as many of the sections as it can start with.
// The file's own values stay in effect for the others.
func (s Snapshot) Override(file config.Node) (config.Node, Unfit) {
	return s.override(file, func(n config.Node) error { return n.Validate() })
}

func (s Snapshot) override(file config.Node, validate func(config.Node) error) (config.Node, Unfit) {
	unfit := Unfit{}
	var usable []config.Sections
	for _, name := range s.Names() {
		if parsed, err := s.parse(name); err != nil {
			unfit[name] = err
		} else {
			usable = append(usable, parsed)
		}
	}
	// Sections depend on each other, as applications.port does on vips, so try every combination,
	// starting with all. There are at most 128.
	best, chosen := file, uint(0)
	var why error
	for set := uint(1)<<len(usable) - 1; set > 0; set-- {
		if bits.OnesCount(set) <= bits.OnesCount(chosen) {
			continue
		}
		cfg := file
		for i := range usable {
			if set&(1<<i) != 0 {
				cfg = usable[i].Override(cfg)
			}
		}
		if err := validate(cfg); err != nil {
			why = cmp.Or(why, err)
			continue
		}
		best, chosen = cfg, set
	}
	for i, parsed := range usable {
		if chosen&(1<<i) == 0 {
			unfit[parsed.Names[0]] = why
		}
	}
	return best, unfit
}

// OverrideShared updates the YAML for a joining server's file, from which its k3s is configured
// before it has the cluster settings. file is this node's configuration.
func (s Snapshot) OverrideShared(shared string, file config.Node) (string, error) {
	_, unfit := s.Override(file)
	for _, name := range s.Names() {
		if unfit[name] != nil {
			continue
		}
		parsed, err := s.parse(name)
		if err == nil {
			shared, err = parsed.OverrideShared(shared)
		}
		if err != nil {
			return "", fmt.Errorf("add the cluster settings for %s: %w", name, err)
		}
	}
	return shared, nil
}

// WitnessAlarms returns a witness's alarms for this cluster, and whether they are the cluster's.
func (s Snapshot) WitnessAlarms(file config.Witness) (alarms config.Alarms, fromCluster bool, unfit Unfit) {
	cfg, unfit := s.override(config.Node{Alarms: file.Alarms}, func(n config.Node) error {
		file.Alarms = n.Alarms
		return file.Validate()
	})
	return cfg.Alarms, s.Has(config.AlarmsSection) && unfit[config.AlarmsSection] == nil, unfit
}

// Ignored returns the sections that a file sets, and that have other values in current.
func Ignored(file, current config.Node) []string {
	changed := config.Changed(file, current)
	return slices.DeleteFunc(config.SectionsOf(file).Names, func(name string) bool {
		return !slices.ContainsFunc(changed, func(key string) bool { return config.Under(key, name) })
	})
}

func (s Snapshot) versions() map[string]Version {
	all := map[string]Version{}
	for name, x := range s.doc.Sections {
		all[name] = x.Version
	}
	return all
}

// newerThan returns the sections that a member with these versions lacks.
func (s Snapshot) newerThan(theirs map[string]Version) map[string]section {
	all := maps.Clone(s.doc.Sections)
	maps.DeleteFunc(all, func(name string, x section) bool { return !x.Version.after(theirs[name]) })
	return all
}

// with returns a snapshot in which these sections replace the present ones.
func (s Snapshot) with(sections map[string]section) Snapshot {
	all := map[string]section{}
	maps.Copy(all, s.doc.Sections)
	maps.Copy(all, sections)
	s.doc.Sections = all
	return s
}

// forWitness returns the part that a witness may have.
func (s Snapshot) forWitness() Snapshot {
	s.doc.Sections = onlyAlarms(s.doc.Sections)
	return s
}

func onlyAlarms(sections map[string]section) map[string]section {
	if x, ok := sections[config.AlarmsSection]; ok {
		return map[string]section{config.AlarmsSection: x}
	}
	return nil
}
