package backups

import (
	"testing"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/volumes"
)

func TestServer_DueAndOld(t *testing.T) {
	const never, year = 0, 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		backup, attempt         time.Duration // ago
		failed, moved, due, old bool
		interval, mark          string
	}{
		"recent":                {backup: 50 * time.Minute, attempt: 50 * time.Minute},
		"an hour":               {backup: 59 * time.Minute, attempt: 59 * time.Minute, due: true},
		"made by hand":          {backup: time.Minute},
		"never":                 {due: true, old: true},
		"just killed":           {backup: time.Hour, attempt: time.Minute},
		"failed":                {backup: 20 * time.Minute, attempt: 11 * time.Minute, failed: true, due: true},
		"keeps failing":         {backup: 4 * time.Hour, attempt: 11 * time.Minute, failed: true, old: true},
		"hourly retry":          {backup: 4 * time.Hour, attempt: time.Hour, failed: true, due: true, old: true},
		"the clock was ahead":   {backup: -year, attempt: -year, due: true, old: true},
		"the destination moved": {backup: time.Minute, attempt: time.Minute, moved: true, due: true},

		"quick retry":    {attempt: 11 * time.Minute, failed: true, mark: retrySoonMark, due: true, old: true},
		"not that quick": {attempt: time.Minute, failed: true, mark: retrySoonMark, old: true},
		"long interval":  {backup: 2 * time.Hour, attempt: 2 * time.Hour, interval: "1d"},
		"short interval": {backup: 5 * time.Minute, attempt: 5 * time.Minute, interval: "5m", due: true},
	} {
		s := Server{Host: volumes.Host{StateDir: t.TempDir()}}
		v := volumes.Volume{UID: "1", PVC: &core.PersistentVolumeClaim{}, PV: &core.PersistentVolume{}}
		v.PVC.Annotations = map[string]string{volumes.IntervalAnnotation: c.interval}
		st := State{Now: time.Now()}
		var e volumes.Entry
		if c.backup != never {
			e.Last = &volumes.Backup{Time: st.Now.Add(-c.backup)}
		}
		if c.failed {
			e.Problem = "failed"
		}
		st.Known = volumes.Catalog{v.UID: e}
		if c.attempt != never {
			check(t, s.recordAttempt(st, v, st.Now.Add(-c.attempt), c.mark))
		}
		if c.moved {
			st.Destination.To = "/mnt/new"
		}
		if due, old := s.isDue(st, v), !st.isFresh(v); due != c.due || old != c.old {
			t.Errorf("%s: due: %t, old: %t", name, due, old)
		}
	}
}
