package settings

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"kineshim/internal/config"
)

// parseApplications reads a stored section, which has the names of its files in place of paths.
func parseApplications(text string) (config.Applications, error) {
	var doc struct{ Applications config.Applications }
	err := yaml.Unmarshal([]byte(text), &doc)
	return doc.Applications, err
}

func formatApplications(a config.Applications) string {
	return new(config.SectionsOf(config.Node{Applications: a})).Text(config.ApplicationsSection)
}

// entryOf returns the zero value if there is no such database.
func entryOf(a config.Applications, name string) config.Application {
	for _, d := range a.Databases {
		if d.Name == name {
			return d
		}
	}
	return config.Application{}
}

// keepOwned adds the databases that namespaces own to an operator's proposal, and returns their names. Secrets
// add such entries at any time, so the operator's file can't know them. Only an undo may change their owner.
func (s Snapshot) keepOwned(proposal map[string]section, undo bool) (kept []string, _ error) {
	stored := s.doc.Sections[config.ApplicationsSection]
	x, changes := proposal[config.ApplicationsSection]
	current, unreadable := parseApplications(stored.YAML) // removals reports that
	if !changes || unreadable != nil || !current.InvolveNamespaces() {
		return nil, nil
	}
	next, err := parseApplications(x.YAML)
	if err != nil {
		return nil, err
	}

	files := map[string][]byte{}
	maps.Copy(files, x.Files)
	for _, d := range current.Databases {
		proposed := entryOf(next, d.Name)
		switch {
		case !d.HasNamespace():
		case proposed.Name == "":
			next.Databases = append(next.Databases, d)
			files[d.PasswordFile] = stored.Files[d.PasswordFile]
			kept = append(kept, d.Name)
		case proposed.Namespace != d.Namespace && !undo:
			return nil, fmt.Errorf("the database %s belongs to the namespace %s: leave its entry out, or give that "+
				"namespace: %[2]s. To change the owner, run shimctl database create %[1]s --namespace NAME",
				d.Name, d.Namespace)
		}
	}

	if len(kept) > 0 && x.YAML == "" {
		return nil, fmt.Errorf("applications can't be removed while namespaces own databases (%s): drop each, or take "+
			"it back with shimctl database create NAME --namespace ''. To only stop new ones, run shimctl database "+
			"disallow --all", strings.Join(kept, ", "))
	}
	if len(kept) > 0 {
		x.YAML = formatApplications(next)
		x.Files = files
	}
	x.Replaces = &stored.Version // the primary may add an entry before the commit
	proposal[config.ApplicationsSection] = x
	if x.YAML == stored.YAML {
		delete(proposal, config.ApplicationsSection)
	}
	return kept, nil
}

// withoutOwned returns a version of a section without the namespaces' databases, except those that the reverted
// change has touched. What Secrets have asked for since must neither block an undo, nor be undone.
func (r revert) withoutOwned(name, text string) string {
	if name != config.ApplicationsSection {
		return text
	}
	a, err := parseApplications(text)
	before, beforeErr := parseApplications(r.Before[name].YAML)
	after, afterErr := parseApplications(r.After[name])
	if err != nil || beforeErr != nil || afterErr != nil || !a.InvolveNamespaces() {
		return text
	}

	a.Databases = slices.DeleteFunc(a.Databases, func(d config.Application) bool {
		return d.HasNamespace() && reflect.DeepEqual(entryOf(before, d.Name), entryOf(after, d.Name))
	})
	return formatApplications(a)
}
