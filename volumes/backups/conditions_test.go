package backups

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/health/observed"
	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/volumes/restic"
)

// backedUpOnNode2 returns node1, and a state with a volume of node2 in each of its storage directories.
func backedUpOnNode2(t *testing.T, names ...string) (Server, State) {
	s := Server{Host: volumes.Host{Server: "node1", StateDir: t.TempDir()}}
	st := State{Now: time.Now(), Known: volumes.Catalog{}}
	for _, name := range names {
		storage := filepath.Join(t.TempDir(), "storage")
		s.Host.Allowed = append(s.Host.Allowed, storage)

		v := volumes.Volume{Claim: claim(name), Server: "node2", Path: filepath.Join(storage, "shop", name),
			PVC: &core.PersistentVolumeClaim{}, PV: &core.PersistentVolume{}}
		st.Volumes = append(st.Volumes, v)
		st.Known.Add(volumes.Backup{Claim: v.Claim, Path: v.Path, Time: st.Now}.Entry())
	}
	return s, st
}

// expectCondition wants a failure whose parameters have the text, or a pass if that is empty.
func expectCondition(t *testing.T, c health.Condition, text string) {
	t.Helper()
	want := health.Failing
	if text == "" {
		want = health.OK
	}
	if c.Status != want || !strings.Contains(fmt.Sprintf("%+v", c.Params), text) {
		t.Fatalf("got %+v, want %s with %q", c, want, text)
	}
}

func TestReadiness_NamesVolumesThatCannotBeRestored(t *testing.T) {
	s, st := backedUpOnNode2(t, "a", "b")
	usage, err := fsutil.SpaceOf(s.Host.StateDir)
	check(t, err)
	usableBytes := usage.Free - volumes.ReserveBytes(usage.Total)
	if usableBytes < 1<<30 {
		t.Skip("the temporary directory's disk is nearly full")
	}

	st.Known["a"].Last.Bytes = usableBytes / 3 * 2
	expectCondition(t, s.readiness(t.Context(), st, nil), "")
	expectCondition(t, s.readiness(t.Context(), st, restic.ErrMissing), "Server:node1 NoRestic:{Claims:[shop/a shop/b]")

	st.Known["b"].Last.Bytes = usableBytes / 4 * 3
	expectCondition(t, s.readiness(t.Context(), st, nil), "Full:[{Claims:[shop/b shop/a]")

	s.Host.Allowed = s.Host.Allowed[:1]
	expectCondition(t, s.readiness(t.Context(), st, nil), filepath.Dir(st.Volumes[1].Path)+":[shop/b]")

	st.Volumes[0].Server = "node1"
	st.Volumes[1].Uncovered = "excluded"
	expectCondition(t, s.readiness(t.Context(), st, restic.ErrMissing), "")
}

func TestTargetDisk_CountsReserveHolesAndInodes(t *testing.T) {
	usage := fsutil.Usage{Total: 1000, Free: 500, Inodes: 1000, FreeInodes: 1000}
	for name, c := range map[string]struct {
		backup           volumes.Backup
		keepsHoles, fits bool
	}{
		"exactly":            {backup: volumes.Backup{Bytes: 350}, fits: true},
		"into the reserve":   {backup: volumes.Backup{Bytes: 351}, keepsHoles: true},
		"sparse":             {backup: volumes.Backup{Bytes: 900, DiskBytes: 10}, keepsHoles: true, fits: true},
		"sparse, old restic": {backup: volumes.Backup{Bytes: 900, DiskBytes: 10}},
		"many files":         {backup: volumes.Backup{Files: 900}},
	} {
		d := targetDisk{Usage: usage, backups: []volumes.Backup{c.backup}}
		if got, fits := d.shortage(func() bool { return c.keepsHoles }); fits != c.fits {
			t.Errorf("%s: shortage() = %+v, want it to fit: %t", name, got, c.fits)
		}
	}
}

func TestSetAside_LastsUntilItIsDeleted(t *testing.T) {
	s, st := backedUpOnNode2(t, "it's $a *")
	v := st.Volumes[0]
	expectCondition(t, s.setAside(t.Context(), st), "")

	lock, err := s.Host.Lock(t.Context(), v.UID, func() {})
	check(t, err)
	check(t, os.MkdirAll(filepath.Join(s.Host.Allowed[0], ".kineshim-restore-"+v.UID), 0o700))
	expectCondition(t, s.setAside(t.Context(), st), "")
	check(t, lock.Close())
	expectCondition(t, s.setAside(t.Context(), st), v.Ref()+" Download:true")

	check(t, os.MkdirAll(v.Path+"/old", 0o700))
	check(t, guard.SetAside(s.Host, v.Path, io.Discard))
	check(t, os.MkdirAll(v.Path+"/new", 0o700))
	expectCondition(t, s.setAside(t.Context(), st), v.Ref()+" Download:false Moved:false")

	c := s.setAside(t.Context(), State{})
	expectCondition(t, c, "Claim: Download:false Moved:false")
	for _, l := range c.Params.(observed.SetAside).Directories {
		check(t, os.RemoveAll(l.Path))
	}
	expectCondition(t, s.setAside(t.Context(), st), "")

	// The volume's files have survived. Once a PV points at them, they are no leftover.
	check(t, guard.SetAside(s.Host, v.Path, io.Discard))
	st.Volumes[0].Path = guard.LastAside(s.Host, v.Path)
	check(t, os.Remove(st.Volumes[0].Path+"/new"))
	expectCondition(t, s.setAside(t.Context(), st), "")
}

func TestBackupAge_FollowsInterval(t *testing.T) {
	_, st := backedUpOnNode2(t, "data")
	st.Volumes[0].PVC.Annotations = map[string]string{volumes.IntervalAnnotation: "24h"}

	st.Now = st.Now.Add(25 * time.Hour)
	expectCondition(t, st.backupAge(nil), "")
	st.Now = st.Now.Add(time.Hour)
	expectCondition(t, st.backupAge(nil), "Old:[{Claim:shop/data Server:node2 At:2")

	st.Known = nil
	st.EnabledAt = st.Now.Add(-4 * time.Hour)
	expectCondition(t, st.backupAge(nil), "Old:[{Claim:shop/data Server:node2 At:0001")
}

func TestBackupAge_AdvisesRepeatingInterruptedCommand(t *testing.T) {
	_, st := backedUpOnNode2(t, "data")
	st.Volumes[0].PV = nil
	st.Volumes[0].Uncovered = "not bound"
	expectCondition(t, st.backupAge(nil), "Unbound:[{Claim:shop/data Operation: ")

	for want, j := range map[string]volumes.Journal{
		"":                               {Operation: volumes.Move, Began: st.Now.Add(-30 * time.Second)},
		"Operation:move Server:node1":    {Operation: volumes.Move, Began: st.Now.Add(-time.Hour)},
		"Operation:release Server:node1": {Operation: volumes.Release, Began: st.Now.Add(time.Hour)},
		"Operation:restore Server:node1": {}, // from an older release
	} {
		j.Target.Server = "node1"
		expectCondition(t, st.backupAge(map[string]volumes.Journal{"data": j}), want)
	}
}
