package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"kineshim/k3s/k3sdata"
	"kineshim/volumes"
	"kineshim/volumes/restic"
)

const (
	upkeepKey = "/kineshim/volumes/upkeep"
	// Parts is the number of checks that read all data back.
	Parts = 30
	// retryPrune isn't a divisor of the interval, so the same backup isn't in the way each time.
	retryPrune = 23 * time.Minute
	// retryCheck is long, because downloads can cost money.
	retryCheck = 4 * time.Hour
)

// upkeep is the progress of the nightly work. It is in the datastore, so that either server continues it.
type upkeep struct {
	// Repository is what the other fields are about, and Began is when it was first seen.
	Repository string    `json:"repository"`
	Began      time.Time `json:"began,omitzero"`
	Attempted  time.Time `json:"attempted,omitzero"`
	Checked    time.Time `json:"checked,omitzero"`
	Pruned     time.Time `json:"pruned,omitzero"`
	// Checks counts those that have passed, so a damaged part is read until it is intact.
	Checks       int            `json:"checks"`
	CheckFailed  bool           `json:"checkFailed,omitempty"`
	Problem      string         `json:"problem,omitempty"`
	AbsentNights map[string]int `json:"absentNights,omitempty"`
}

// repository changes with the destination, and after a recovery.
func (s Settings) repository() string {
	return fmt.Sprintf("%s %s %s", s.Cluster, s.Destination.To, s.Destination.Endpoint)
}

// loadUpkeep creates the key if it is missing, so that work that never begins becomes overdue too.
func (s Server) loadUpkeep(ctx context.Context, settings Settings) (u upkeep, err error) {
	initial := upkeep{Repository: settings.repository(), Began: time.Now()}
	err = k3sdata.Update(ctx, s.KV, upkeepKey, func(old []byte) ([]byte, error) {
		if old == nil {
			return json.Marshal(initial)
		}
		return old, json.Unmarshal(old, &u)
	})
	if u.Repository != initial.Repository {
		return initial, err
	}
	return u, err
}

func (s Server) saveUpkeep(ctx context.Context, u upkeep) error {
	return k3sdata.Update(ctx, s.KV, upkeepKey, func([]byte) ([]byte, error) { return json.Marshal(u) })
}

// tonight reports whether a time is after the last backup.verify_at.
func (st State) tonight(t time.Time) bool {
	return !t.Before(st.Backup.LastNight(st.Now)) && st.within(25*time.Hour, t)
}

func (st State) upkeepIsDue() bool {
	u := st.upkeep
	if u.CheckFailed {
		return st.Primary && !st.within(retryCheck, u.Attempted)
	}
	return st.Primary && (u.Problem != "" || !st.tonight(u.Pruned)) && !st.within(retryPrune, u.Attempted)
}

// Maintain checks the repository, and deletes the expired backups if it is intact. With again, it reads
// another part even if one was read tonight. It returns restic.ErrLocked if a backup prevents deleting.
func (s Server) Maintain(ctx context.Context, again bool) error {
	lock, err := s.Host.Lock(ctx, "upkeep", func() {}) // a check would find the packs missing that a prune deletes
	if err != nil {
		return err
	}
	defer lock.Close()
	st, err := s.Observe(ctx)
	if err != nil {
		return err
	}
	if !st.Primary {
		return errors.New("only the primary checks and prunes: run the command on the other server")
	}
	st.upkeep.Attempted = st.Now
	if err := s.saveUpkeep(ctx, st.upkeep); err != nil {
		return err
	}
	failed := s.checkAndPrune(ctx, &st, again)
	st.upkeep.Problem = ""
	if failed != nil && !errors.Is(failed, restic.ErrLocked) {
		st.upkeep.Problem = shorten(failed)
	}
	return errors.Join(failed, s.saveUpkeep(ctx, st.upkeep))
}

func (s Server) checkAndPrune(ctx context.Context, st *State, again bool) error {
	repo, err := restic.Open(ctx, st.Options)
	if err != nil {
		return err
	}
	defer repo.Close()
	stored, err := List(ctx, repo)
	if err != nil {
		return err
	}
	if err := st.requireLastBackups(stored); err != nil {
		return err
	}
	u := &st.upkeep
	if len(stored) > 0 && (again || u.CheckFailed || !st.tonight(u.Checked)) {
		if err := repo.Check(ctx, u.Checks%Parts+1, Parts); err != nil {
			u.CheckFailed = true
			return err
		}
		u.Checks++
		u.Checked = st.Now
	}
	u.CheckFailed = false
	return s.prune(ctx, st, repo, stored)
}

// requireLastBackups notices deleted snapshots, which leave a repository that restic finds intact.
func (st State) requireLastBackups(stored []volumes.Backup) error {
	for _, v := range st.Volumes {
		last := st.Known[v.UID].Last
		if v.Uncovered != "" || last == nil || last.Cluster != st.Cluster || last.Time.Before(st.upkeep.Began) {
			continue // it may be in another repository
		}
		if !slices.ContainsFunc(stored, func(b volumes.Backup) bool { return b.ID == last.ID }) {
			return fmt.Errorf("the destination has lost the last backup of %s: run sudo shimctl volumes backup on %s",
				v.Ref(), v.Server)
		}
	}
	return nil
}

func (s Server) prune(ctx context.Context, st *State, repo *restic.Repository, stored []volumes.Backup) error {
	known, err := s.Host.Known(ctx, s.KV, stored)
	if err != nil {
		return err
	}
	r := volumes.Retention{Keep: st.Backup.Keep, AbsentNights: st.upkeep.AbsentNights}
	for _, v := range st.Volumes {
		r.Claims = append(r.Claims, v.Claim)
	}
	if !st.tonight(st.upkeep.Pruned) {
		r.AbsentNights = r.CountNight(known)
	}

	expired, err := s.expiredMoves(ctx, st, repo)
	if err != nil {
		return err
	}
	for _, b := range r.Expired(stored) {
		expired = append(expired, b.ID)
	}

	if len(stored)+len(expired) > 0 {
		if err := repo.Forget(ctx, expired); err != nil {
			return err
		}
		if err := repo.Prune(ctx); err != nil {
			return err
		}
	}
	st.upkeep.Pruned = st.Now
	st.upkeep.AbsentNights = r.AbsentNights
	for uid, e := range known {
		if r.Gone(e.Claim) {
			err = errors.Join(err, k3sdata.Set(ctx, s.KV, volumes.CatalogPrefix+uid, nil), s.Host.Forget(uid))
		}
	}
	return err
}
