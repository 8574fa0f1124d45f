package mutant

import (
	"testing"

	"kineshim/integration/harness/cluster"
)

// sources is the directory of kineshim's module.
const sources = "../../.."

func TestMutants_MatchSources(t *testing.T) {
	for _, m := range All {
		if _, err := cluster.Overlay(sources, t.TempDir(), m.Replacements...); err != nil {
			t.Errorf("%s: %v", m.Name, err)
		}
	}
}
