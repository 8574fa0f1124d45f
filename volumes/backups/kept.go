package backups

import (
	"errors"

	"kineshim/volumes"
	"kineshim/volumes/kept"
)

// keepAs returns the volume's capture.Source.KeepAs. Only claims that have opted in to recovery keep
// their staged copies, which costs disk space.
func (s Server) keepAs(v volumes.Volume) string {
	if v.PlannedLoss() > 0 && s.Covers(v) == nil {
		return v.UID
	}
	return ""
}

// sweepKept takes the results of Observe. It deletes the kept copies that no backup on this server will
// use, and all of them if space is short.
func (s Server) sweepKept(st State, observeErr error) error {
	store := kept.In(s.Host.StateDir)
	switch {
	case errors.Is(observeErr, ErrOff):
		return store.Clear()
	case observeErr != nil:
		return store.Trim()
	}

	var uids []string
	for _, v := range st.Volumes {
		if uid := s.keepAs(v); uid != "" {
			uids = append(uids, uid)
		}
	}
	return errors.Join(store.Retain(uids), store.Trim())
}
