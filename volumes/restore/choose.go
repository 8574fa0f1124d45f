package restore

import (
	"fmt"
	"slices"
	"time"

	"kineshim/backup/catalog"
	"kineshim/volumes"
)

// Choose returns the last backup of NAMESPACE/CLAIM, up to a time unless that is zero. If the claim with
// this UID has none, it takes that of the latest claim of the same name.
func Choose(backups []volumes.Backup, ref, uid string, at time.Time) (volumes.Backup, error) {
	found := slices.DeleteFunc(slices.Clone(backups), func(b volumes.Backup) bool { return b.Ref() != ref })
	if len(found) == 0 {
		return volumes.Backup{}, fmt.Errorf(
			"%s has no backup. To do without its files, run this first: sudo shimctl volumes release %[1]s", ref)
	}
	slices.SortFunc(found, func(a, b volumes.Backup) int { return b.Time.Compare(a.Time) })
	oldest := found[len(found)-1].Time
	found = slices.DeleteFunc(found, func(b volumes.Backup) bool { return !at.IsZero() && b.Time.After(at) })
	if len(found) == 0 {
		return volumes.Backup{}, fmt.Errorf("the oldest backup of %s is from %s: use a later --at", ref,
			catalog.Format(oldest))
	}
	if !slices.ContainsFunc(found, func(b volumes.Backup) bool { return b.UID == uid }) {
		uid = found[0].UID
	}
	found = slices.DeleteFunc(found, func(b volumes.Backup) bool { return b.UID != uid })
	return slices.MaxFunc(found, volumes.Compare), nil
}

// Ambiguous returns an error if a backup may only have the fresh files of a recreated claim.
func Ambiguous(backups []volumes.Backup, b volumes.Backup) error {
	others := slices.DeleteFunc(slices.Clone(backups), func(o volumes.Backup) bool { return o.UID == b.UID })
	if earlier, err := Choose(others, b.Ref(), "", b.Time); err == nil && b.Generation == 1 {
		return fmt.Errorf("%s has been recreated. For the earlier claim's files, add --at %q; for the later one's, --at %q",
			b.Ref(), catalog.Format(earlier.Time), catalog.Format(b.Time))
	}
	return nil
}
