package alarm

import (
	"fmt"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// maxRestoresListed leaves space in a message for the problems that are still open.
const maxRestoresListed = 8

// addRestores adds the volumes that were restored since an incident began. Only an operator can
// judge the changes that they lack, so that requires action.
func (f *Facts) addRestores(r health.Report, since time.Time) {
	var restored []string
	mayLackChanges := false
	for _, one := range r.Get(healthcode.PodsPinned, "").Get(healthcode.Restores) {
		switch {
		case one.At.Before(since):
		case one.Released:
			restored = append(restored, "volume "+one.Claim+" was released, without the files on its previous server")
			mayLackChanges = true
		case one.BackupAt.IsZero():
			restored = append(restored, "volume "+one.Claim+" was created empty, because it had no files when last checked")
		default:
			restored = append(restored, "volume "+one.Claim+" was restored from its backup of "+clock(one.BackupAt))
			mayLackChanges = true
		}
	}

	if len(restored) > maxRestoresListed {
		restored = append(restored[:maxRestoresListed],
			fmt.Sprintf("and at least %d more volumes", len(restored)-maxRestoresListed))
	}
	f.Why = append(restored, f.Why...)

	if mayLackChanges {
		f.Act = true
		f.Headline += " Some volumes may lack recent changes."
		f.Do = append(f.Do, "check the applications of these volumes: changes that weren't backed up are missing. "+
			"If the previous server returns with its disk, it keeps the old files, and its status says where")
	}
}
