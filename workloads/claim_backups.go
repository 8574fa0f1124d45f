package workloads

import (
	"time"

	"kineshim/workloads/rules"
)

// claimsToBackUp returns the UIDs of the bound claims by namespace/name, whether or not a pod uses them.
func claimsToBackUp(c *rules.Cluster) map[string]string {
	uids := map[string]string{}
	for _, claim := range c.Claims {
		if claim.Spec.VolumeName != "" && !rules.ExcludedFromBackups(claim.ObjectMeta) {
			uids[claim.Namespace+"/"+claim.Name] = string(claim.UID)
		}
	}
	return uids
}

// ClaimBackups returns the time of each claim's last backup by namespace/name, without waiting. A zero time means
// that it has none. It leaves out the claims that need none, and all while their backups are unknown.
func (m *Manager) ClaimBackups() map[string]time.Time {
	s := m.standpoint()
	if s.disabled {
		return nil
	}
	return s.catalog.backupTimes(s.survey.claims)
}

func (c *Catalog) backupTimes(uids map[string]string) map[string]time.Time {
	times := map[string]time.Time{}
	for ref, uid := range uids {
		if v := withBackup(rules.Volume{ClaimUID: uid}, c); !v.BackupUnknown && !v.Empty {
			times[ref] = v.BackupAt
		}
	}
	return times
}
