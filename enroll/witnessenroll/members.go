package witnessenroll

import (
	"maps"
	"path/filepath"
	"slices"

	"kineshim/enroll/sites"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/raftwitness/member"
)

// CheckMembers finds the names under members that none of the witness's clusters has. It isn't part
// of Validate, because the file may already name the members of a cluster that is being joined.
func CheckMembers(cfg config.Witness) (all configcheck.Problems) {
	known := enrolledNames(cfg.DataDir)
	if len(known) == 0 {
		return nil
	}

	for _, name := range slices.Sorted(maps.Keys(cfg.Members)) {
		if !slices.Contains(known, name) {
			all.Add("members."+name, config.UnknownMember(name, known))
		}
	}
	return all
}

// enrolledNames returns the members of all clusters, or nil if one can't be read. The service reports that.
func enrolledNames(dataDir string) (names []string) {
	joined, err := sites.List(dataDir)
	if err != nil {
		return nil
	}

	for _, site := range joined {
		if site.Leaving {
			continue
		}
		id, err := member.LoadIdentity(filepath.Join(dataDir, site.Cluster))
		if err != nil {
			return nil
		}
		for _, p := range id.Peers {
			names = append(names, p.Name)
		}
	}

	slices.Sort(names)
	return slices.Compact(names)
}
