package overview

import (
	"testing"
	"time"

	"kineshim/internal/health/appstatus"
)

func TestVolumeBackups_NamesEachVolumeWithoutOneOnce(t *testing.T) {
	var v view
	v.Applications = appstatus.Applications{Watched: true, Rows: []appstatus.Application{
		{Name: "shop/db", Volumes: []appstatus.Volume{{Name: "data", BackupAt: time.Now()}, {Name: "cache"}}},
		{Name: "shop/web", Volumes: []appstatus.Volume{{Name: "cache"}, {Name: "/srv"}}},
	}}

	const want = "the datastore is backed up, but not volume shop/cache, /srv"
	if got := v.volumeBackups().Text; got != want {
		t.Errorf("volumeBackups() = %q, want %q", got, want)
	}
}
