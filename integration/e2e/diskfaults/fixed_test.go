package diskfaults

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// These cases once lost writes, gave wrong answers, or never healed.
func TestFixed(t *testing.T) {
	begin(t, false)
	for _, c := range []struct {
		name string
		long bool
		plan plan
		// found is part of the finding, if the case is about one particular check.
		found string
	}{
		{name: "BadWALAndKilledBackend",
			plan: plan{role: onPrimary, target: recentWAL, kind: flipped, length: 16, moment: beforeCrash}},
		{name: "ZeroedSectorOnStandby", long: true, plan: plan{role: onStandby, target: heap, kind: zeroed,
			length: sectorBytes, atPageStart: true, moment: afterStop, frozen: true, idle: true, unprompted: true}},
		{name: "ZeroedPageOnPrimary", plan: plan{role: onPrimary, target: heap, kind: zeroed,
			length: pageBytes, moment: afterCut, frozen: true, idle: true, unprompted: true}},
		{name: "ZeroedSectorOfLargeValue", long: true, plan: plan{role: onPrimary, target: toast, kind: zeroed,
			length: sectorBytes, atPageStart: true, moment: afterCut, frozen: true, idle: true, unprompted: true}},
		{name: "ZeroedPageReadByPrimary", long: true, plan: plan{role: onPrimary, target: heap, kind: zeroed,
			length: pageBytes, moment: running, frozen: true, idle: true}},
		{name: "LostLastPage", long: true, found: "ends at row", plan: plan{role: onPrimary, target: lastRows, kind: zeroed,
			length: pageBytes, moment: afterCut, frozen: true, idle: true, unprompted: true}},
		{name: "ZeroedPageOfIdleApplication", long: true, found: "sold", plan: plan{role: onPrimary, target: shopTable,
			kind: zeroed, length: pageBytes, moment: afterCut, idle: true}},
		{name: "ZeroedPageReadByApplication", long: true, found: "sold", plan: plan{role: onPrimary, target: shopTable,
			kind: zeroed, length: pageBytes, moment: afterCut, idle: true, read: true}},
		{name: "PassingZerosReadByApplication", long: true, found: "sold", plan: plan{role: onPrimary, target: shopTable,
			kind: zeroed, length: pageBytes, moment: afterCut, idle: true, read: true, passes: beforeVerify}},
		{name: "LostCommitOnStandby", long: true, found: "lost the commit", plan: plan{role: onStandby, target: shopCommit,
			kind: zeroed, length: 1, moment: afterStop, newEpoch: true, idle: true, unprompted: true}},
		{name: "LostCommitOnPrimary", long: true, found: "lost the commit", plan: plan{role: onPrimary, target: shopCommit,
			kind: zeroed, length: 1, moment: afterCut, newEpoch: true, idle: true, unprompted: true}},
		{name: "LostCommitReadByApplication", long: true, found: "commit log", plan: plan{role: onPrimary,
			target: shopCommit, kind: zeroed, length: 1, moment: afterCut, idle: true, read: true}},
		{name: "LostWriteOfCommitLog", long: true, plan: plan{role: onPrimary, target: commitLog,
			kind: rolledBack, length: pageBytes, moment: afterCut, frozen: true, idle: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			begin(t, c.long)
			r := armedRig(t)
			o := r.run(c.plan)
			if !o.live || o.spread || !strings.Contains(o.found, c.found) {
				t.Errorf("%+v, want damage to live data in one copy, and a finding with %q", o, c.found)
			}
		})
	}
}

// fillLastPage writes until a page holds only the newest rows. Without that page, the table is as it
// was after an earlier commit, and matches its digests.
func (r *rig) fillLastPage(rng *rand.Rand, primary string) {
	const onlyNewest = "SELECT count(*) > 1 AND max(id) - min(id) + 1 = count(*) AND min(id) > %d FROM kine WHERE " +
		pageOfRow + " = (SELECT " + pageOfRow + " FROM kine ORDER BY id DESC LIMIT 1)"
	// The state table has the digest as of this row.
	before := r.numbers(primary, kubernetes, "SELECT max(id) FROM kine")[0]
	for i := 0; r.sql(primary, kubernetes, fmt.Sprintf(onlyNewest, before))[0] != "t"; i++ {
		r.put(primary, fmt.Sprint("last/", i), randomValue(rng, 3000))
	}
}
