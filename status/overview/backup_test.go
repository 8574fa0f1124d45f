package overview

import (
	"testing"
	"time"

	"kineshim/internal/health"
)

func TestVolumeBackups_NamesEachVolumeWithoutOneOnce(t *testing.T) {
	var v view
	v.Applications = health.Applications{Watched: true, Rows: []health.Application{
		{Name: "shop/db", Volumes: []health.Volume{{Name: "data", BackupAt: time.Now()}, {Name: "cache"}}},
		{Name: "shop/web", Volumes: []health.Volume{{Name: "cache"}, {Name: "/srv"}}},
	}}

	const want = "the datastore is backed up, but not volume shop/cache, /srv"
	if got := v.volumeBackups().Text; got != want {
		t.Errorf("volumeBackups() = %q, want %q", got, want)
	}
}
