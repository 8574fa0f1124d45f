package backups

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/testkit/testenv"
	"kineshim/volumes"
	"kineshim/volumes/kept"
)

func TestSweepKept_LeavesOnlyUsefulCopies(t *testing.T) {
	testenv.RootWith(t, testenv.SysAdmin)
	errDown := errors.New("the API server is down")
	unlist := func(st *State) { st.Volumes = nil }

	for name, c := range map[string]struct {
		change     func(*State)
		observeErr error
		bytes      int
		stays      bool
	}{
		"opted in":           {stays: true},
		"unknown":            {change: unlist, observeErr: errDown, stays: true},
		"deleted":            {change: unlist},
		"moved":              {change: func(st *State) { st.Volumes[0].Server = "node2" }},
		"opted out":          {change: func(st *State) { st.Volumes[0].PVC.Annotations = nil }},
		"excluded":           {change: func(st *State) { st.Volumes[0].Uncovered = "excluded" }},
		"backups off":        {observeErr: ErrOff},
		"low space":          {bytes: 800 << 10},
		"low space, unknown": {bytes: 800 << 10, observeErr: errDown},
	} {
		t.Run(name, func(t *testing.T) {
			s, st := backedUpOnNode2(t, "data")
			st.Volumes[0].Server = "node1"
			st.Volumes[0].PVC.Annotations = map[string]string{volumes.RecoverAnnotation: "15m"}
			if c.change != nil {
				c.change(&st)
			}

			check(t, unix.Mount("tmpfs", s.Host.StateDir, "tmpfs", 0, "size=1m"))
			defer func() { check(t, unix.Unmount(s.Host.StateDir, unix.MNT_DETACH)) }()
			store := kept.In(s.Host.StateDir)
			check(t, os.MkdirAll(store.Dir("data"), 0o700))
			check(t, os.WriteFile(store.Dir("data")+"/1", make([]byte, c.bytes), 0o600))

			check(t, s.sweepKept(st, c.observeErr))
			if stays := !store.IsEmpty(); stays != c.stays {
				t.Errorf("the copy stays: %v, want %v", stays, c.stays)
			}
		})
	}
}

func TestServer_KeepsCopiesWhileOptedIn(t *testing.T) {
	r := newRig(t, "data")
	store := kept.In(r.Host.StateDir)
	if !store.HasSpace() {
		t.Skip("the temporary directory's disk is nearly full")
	}

	r.annotations = `"kineshim/recover": "15m"`
	r.run()
	check(t, CleanUp(t.Context(), r.Host.StateDir))
	if store.IsEmpty() {
		t.Fatal("no copy is kept")
	}

	r.annotations = ""
	r.run()
	if !store.IsEmpty() {
		t.Error("a copy is left after opting out")
	}
}
