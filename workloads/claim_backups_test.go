package workloads

import (
	"maps"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/workloads/rules"
)

func TestBackupTimes_HasOnlyKnownTimesOfExistingClaims(t *testing.T) {
	var c rules.Cluster
	for _, name := range []string{"unbound", "excluded", "saved", "recreated", "empty"} {
		var claim core.PersistentVolumeClaim
		claim.Namespace, claim.Name, claim.UID, claim.Spec.VolumeName = "shop", name, types.UID(name), name
		c.Claims = append(c.Claims, claim)
	}
	c.Claims[0].Spec.VolumeName = ""
	c.Claims[1].Annotations = map[string]string{rules.BackupAnnotation: "false"}

	at := time.Unix(1000, 0)
	catalog := &Catalog{"saved": {BackupAt: at}, "deleted": {BackupAt: at}, "empty": {Unused: true}}
	want := map[string]time.Time{"shop/saved": at, "shop/recreated": {}}
	if got := catalog.backupTimes(claimsToBackUp(&c)); !maps.Equal(got, want) {
		t.Errorf("backupTimes() = %v; want %v", got, want)
	}
	if got := (*Catalog)(nil).backupTimes(claimsToBackUp(&c)); len(got) > 0 {
		t.Errorf("backupTimes() = %v before the catalog is read; want none", got)
	}
}
