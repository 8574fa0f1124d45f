package local

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"kineshim/volumes"
	"kineshim/volumes/backups"
	"kineshim/volumes/guard"
	"kineshim/workloads/rules"
)

// Row is a volume in the list.
type Row struct {
	volumes.Claim
	Server     string    `json:"server,omitempty"`
	Path       string    `json:"path,omitempty"`
	Bytes      *int64    `json:"bytes,omitempty"`
	LastBackup time.Time `json:"lastBackup,omitzero"`
	Uncovered  string    `json:"uncovered,omitempty"`
	volumes.Outcome
	// Recover is nil if nothing is said about the claim's automatic recovery.
	Recover *Recover `json:"recover,omitempty"`
}

// Recover is what volumes.RecoverAnnotation means for a claim.
type Recover struct {
	// AcceptedLossSeconds is 0 if the claim isn't recovered. Reason then has a phrase that follows its name.
	AcceptedLossSeconds int64       `json:"acceptedLossSeconds"`
	Reason              string      `json:"reason,omitempty"`
	From                rules.OptIn `json:"from,omitempty"`
}

func recoverOf(v volumes.Volume) *Recover {
	if len(v.OptIn()) == 0 && !(v.Excluded() && v.Inherited.Asks()) {
		return nil
	}

	r := &Recover{AcceptedLossSeconds: int64(v.AcceptedLoss().Seconds()), Reason: v.WhyNoRecovery()}
	if !v.OptInIsUnread() {
		r.From = v.OptIn()
	}
	return r
}

// Rows returns all of the cluster's claims.
func (s *Session) Rows(ctx context.Context) ([]Row, error) {
	all, err := volumes.List(ctx, s.Kube)
	if err != nil {
		return nil, err
	}
	_ = volumes.Inherit(ctx, s.Kube, all) // the rows have its error
	known, err := s.Host.Known(ctx, s.Daemon.KV(), nil)

	rows := []Row{}
	for _, v := range all {
		e := known[v.UID]
		r := Row{Claim: v.Claim, Server: v.Server, Path: v.Path, Uncovered: v.Uncovered, Outcome: e.Outcome,
			Recover: recoverOf(v)}
		if e.Last != nil {
			r.Bytes = &e.Last.Bytes
			r.LastBackup = e.Last.Time
		} else if s.Backups().Covers(v) == nil {
			size, err := backups.Measure(ctx, s.Host, v.Path, time.Time{})
			if err == nil {
				r.Bytes = &size
			} else {
				r.Problem = cmp.Or(r.Problem, err.Error())
			}
		}
		rows = append(rows, r)
	}
	return rows, err
}

// Leftovers returns the directories that were set aside on this server.
func (s *Session) Leftovers(ctx context.Context) ([]guard.Leftover, error) {
	all, err := volumes.List(ctx, s.Kube)
	if err != nil {
		return nil, err
	}
	known, err := s.Host.Known(ctx, s.Daemon.KV(), nil)
	if err != nil {
		return nil, err
	}
	return guard.Leftovers(ctx, s.Host, all, known)
}

// ClaimState says what has become of a backup's claim.
type ClaimState string

// The states of a claim.
const (
	ClaimCurrent   ClaimState = "current"
	ClaimExcluded  ClaimState = "excluded"
	ClaimRecreated ClaimState = "recreated"
	ClaimDeleted   ClaimState = "deleted"
	ClaimUnknown   ClaimState = "unknown"
)

// BackupRow is a backup in the list.
type BackupRow struct {
	volumes.Claim
	ClaimState ClaimState `json:"claimState"`
	Time       time.Time  `json:"time"`
	Server     string     `json:"server"`
	Bytes      int64      `json:"bytes"`
	Files      int64      `json:"files"`
	Snapshot   string     `json:"snapshot"`
	Cluster    string     `json:"cluster"`
}

// BackupRows returns the backups of the claim in refs, or of all. It works while k3s is stopped.
func (s *Session) BackupRows(ctx context.Context, stored []volumes.Backup, refs []string) ([]BackupRow, error) {
	all, unread := guard.Stored(ctx, s.Daemon.KV())
	if unread != nil {
		s.Warn(fmt.Errorf("can't check which claims still exist: %w", unread))
	}

	rows := []BackupRow{}
	for _, b := range stored {
		r := BackupRow{Claim: b.Claim, ClaimState: ClaimUnknown, Time: b.Time, Server: b.Server,
			Bytes: b.Bytes, Files: b.Files, Snapshot: b.ID, Cluster: b.Cluster}
		if unread == nil {
			r.ClaimState = stateOf(b.Claim, all)
		}
		if len(refs) == 0 || b.Ref() == refs[0] {
			rows = append(rows, r)
		}
	}
	slices.SortStableFunc(rows, func(a, b BackupRow) int {
		return cmp.Or(cmp.Compare(a.Ref(), b.Ref()), a.Time.Compare(b.Time))
	})

	if len(rows) == 0 && len(refs) > 0 && unread == nil {
		if _, err := volumes.Find(all, refs[0]); err != nil {
			return nil, fmt.Errorf("there is no claim %q, and no backup of one: sudo shimctl volumes backups lists all",
				refs[0])
		}
	}
	return rows, nil
}

func stateOf(c volumes.Claim, all []volumes.Volume) ClaimState {
	v, err := volumes.Find(all, c.Ref())
	switch {
	case err != nil:
		return ClaimDeleted
	case v.UID != c.UID:
		return ClaimRecreated
	case v.Excluded():
		return ClaimExcluded
	}
	return ClaimCurrent
}
