package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/backup/catalog"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
	"kineshim/volumes"
	"kineshim/workloads/rules"
)

const (
	// renewalSlack is how long a running server may go without renewing its Lease, which is due every 10 s.
	renewalSlack = time.Minute
)

// facts are the cluster at one time.
type facts struct {
	cluster    *rules.Cluster
	own, other *core.Node
	volumes    []volumes.Volume
	catalog    volumes.Catalog
	journals   map[string]volumes.Journal
	verdict    *pb.LossVerdict
	// unread is the error of volumes.Inherit. It is an obstacle only for the claims that may inherit.
	unread error
	// renewed is the last renewal of the other Node's Lease, by that server's clock; zero: unknown.
	renewed time.Time
	// heard is the result of lastHeard.
	heard time.Time
	// rebooted is the result of wasStoppedBy.
	rebooted bool
	// planned has the claims of a recovery that has no journals yet. They stay together without their
	// pods.
	planned []string
}

// candidate is an application of the other server that has asked for recovery.
type candidate struct {
	rules.Recovery
	claims []volumes.Volume
	// late says that a backup is overdue, although it is still recent enough.
	late string
	// needsBackup means that the next backup removes its obstacle.
	needsBackup bool
	// remarks say how the application would be incomplete or inconsistent. They are never obstacles.
	remarks []string
	// resumes means that this server has begun its recovery.
	resumes bool
}

func (c candidate) String() string { return volumes.Refs(c.claims) }

func (c candidate) refs() []string { return refsOf(c.claims) }

func refsOf(claims []volumes.Volume) (all []string) {
	for _, v := range claims {
		all = append(all, v.Ref())
	}
	return all
}

// lastAlive also counts the machine's last answer, because pods keep writing while k3s is stopped.
func (f facts) lastAlive() time.Time {
	if f.heard.After(f.renewed) {
		return f.heard
	}
	return f.renewed
}

func (f facts) silentFor(d time.Duration) bool { return f.verdict.GetSilentMs() >= d.Milliseconds() }

// permits reports whether the candidate's recovery may begin now.
func (f facts) permits(c candidate) bool {
	isLost := f.silentFor(healthcode.RecoveryAfter) && f.verdict.GetLost() && !rules.Ready(f.other)
	return c.Obstacle == "" && isLost && !f.awaitsReboot()
}

func (f facts) candidates() (all []candidate) {
	free := f.cluster.FreeAfterLoss(f.other, f.own)
	for _, app := range f.applications() {
		c := candidate{claims: app.claims, resumes: slices.ContainsFunc(app.claims, f.isRecovering)}
		c.Recovery = f.cluster.Recovery(c.refs(), f.other, f.own)
		if !c.resumes && len(c.Workloads) == 0 { // without pods, nothing is down
			continue
		}

		c.Requests = f.requests(app)
		c.Obstacle = cmp.Or(f.serverObstacle(), f.claimsObstacle(app), c.Obstacle, f.proofObstacle(c))
		if c.Obstacle == "" {
			c.Obstacle = free.Reserve(c.Requests)
		}

		c.late, c.remarks = f.lateBackup(app.claims), f.remarks(app)
		c.needsBackup = slices.ContainsFunc(app.claims, f.awaitsFirstBackup)
		all = append(all, c)
	}
	return all
}

// requests adds up the parts, since one may have only its old pod, and another only its
// replacement.
func (f facts) requests(app application) (sum rules.Resources) {
	for _, part := range app.parts {
		requests := f.cluster.Recovery(refsOf(part), f.other, f.own).Requests
		sum.MemoryBytes += requests.MemoryBytes
		sum.MilliCPU += requests.MilliCPU
	}
	return sum
}

// isRecovering is false for a journal that a restore of the datastore has brought back after the
// claim has moved on.
func (f facts) isRecovering(v volumes.Volume) bool {
	j, source := f.journals[v.UID], f.catalog[v.UID].Source
	current := source.Generation == j.Generation || source.Is(j.Target)
	return !j.LastAlive.IsZero() && j.Target.Server == f.own.Name && current
}

func (f facts) serverObstacle() string {
	server := f.verdict.GetServer()
	switch {
	case f.daemonObstacle() != "":
		return f.daemonObstacle()
	case f.isOutOfService():
		return server + " was shut down on purpose, or is cordoned or in maintenance"
	case f.own.Spec.Unschedulable, f.own.Annotations[rules.LiftedAnnotation] != "":
		return rules.Machine(f.own) + " is cordoned, or has been in maintenance"
	case f.renewed.IsZero(), f.other.Annotations[rules.VacatedAnnotation] != "":
		return "k3s on " + server + " wasn't working, so it is unknown how long its pods kept writing"
	}
	return ""
}

func (f facts) proofObstacle(c candidate) string {
	if c.NeedsProof == "" || f.verdict.GetOff() {
		return ""
	}
	return fmt.Sprintf("%s, so it waits for shimctl node off %s", c.NeedsProof, f.verdict.GetServer())
}

func (f facts) claimsObstacle(app application) string {
	if app.outgrown {
		return "its application has gained claims since its recovery began"
	}

	for _, v := range app.claims {
		if why := f.claimObstacle(v); why != "" {
			return v.Ref() + " " + why
		}
	}
	if f.countMoments(app.claims) == 0 {
		return "none of its claims has a backup"
	}

	for _, part := range app.parts {
		if f.countMoments(part) > 1 {
			return fmt.Sprintf("the last backups of %s aren't from one pause", volumes.Refs(part))
		}
	}
	return ""
}

// countMoments returns the number of pauses that the claims' last backups are from.
func (f facts) countMoments(claims []volumes.Volume) int {
	moments := map[int64]bool{}
	for _, v := range claims {
		if last := f.catalog[v.UID].Last; last != nil {
			moments[last.Moment] = true
		}
	}
	return len(moments)
}

// remarks stay the same from one backup to the next.
func (f facts) remarks(app application) (all []string) {
	if len(app.parts) > 1 && f.countMoments(app.claims) > 1 {
		all = append(all, "its pods are backed up separately, so their files go back to different moments")
	}
	for _, v := range app.bystanders {
		why := "lacks the annotation " + volumes.RecoverAnnotation
		if len(v.OptIn()) > 0 || v.Inherited.Asks() {
			why = v.WhyNoRecovery()
		}
		all = append(all, fmt.Sprintf("%s %s, so it stays on %s", v.Ref(), why, f.verdict.GetServer()))
	}
	return all
}

// claimObstacle returns a phrase that follows the claim's name.
func (f facts) claimObstacle(v volumes.Volume) string {
	e := f.catalog[v.UID]
	_, unfinished := f.journals[v.UID]

	switch {
	case v.AcceptedLoss() == 0:
		return v.WhyNoRecovery()
	case unfinished && !f.isRecovering(v):
		return "has an unfinished move or restore"
	case v.Uncovered != "":
		return "isn't backed up: it is " + v.Uncovered
	case e.Last == nil && e.UnusedAt.IsZero():
		return "has no backup yet"
	case e.Last == nil:
		return f.ageObstacle(v, e.UnusedAt)
	case !e.UnusedAt.IsZero():
		return "has been emptied since its last backup"
	case e.Last.Source != e.Source || e.Source.Server != f.other.Name:
		return "has no backup of its current directory yet"
	case e.Last.Moment == 0:
		return "has a last backup that isn't known to be complete and from one point in time: see sudo shimctl volumes"
	}
	return f.ageObstacle(v, e.Last.Time)
}

func (f facts) ageObstacle(v volumes.Volume, backedUp time.Time) string {
	switch {
	case backedUp.Sub(f.renewed) > renewalSlack:
		return "was backed up after its server's last known sign of life, so the loss is unknown"
	case f.lastAlive().Sub(backedUp) > v.AcceptedLoss():
		return fmt.Sprintf("was last backed up at %s, so it would lose more than %v",
			catalog.Format(backedUp), v.AcceptedLoss())
	}
	return ""
}

// awaitsFirstBackup is true for a claim that is new, or has just been moved, unless its backup has failed.
func (f facts) awaitsFirstBackup(v volumes.Volume) bool {
	e := f.catalog[v.UID]
	lacksBackup := e.UnusedAt.IsZero() && (e.Last == nil || e.Last.Source != e.Source)
	return lacksBackup && v.AcceptedLoss() > 0 && v.Uncovered == "" && e.Problem == ""
}

// lateBackup allows for one interval of upload. It returns "" for a silent server: nothing can be done about
// that any more, and the recovery goes ahead.
func (f facts) lateBackup(claims []volumes.Volume) string {
	if f.verdict.GetSilentMs() > 0 {
		return ""
	}

	for _, v := range claims {
		if last := f.catalog[v.UID].Last; last != nil && f.lastAlive().Sub(last.Time) > 2*v.Interval() {
			return fmt.Sprintf("the backup of %s is late: the last one is from %s", v.Ref(), catalog.Format(last.Time))
		}
	}
	return ""
}

// choose returns the only backups that the candidate may get, out of those at the destination.
func (f facts) choose(c candidate, stored []volumes.Backup) (chosen []volumes.Backup, _ error) {
	for _, v := range c.claims {
		var id string
		if last := f.catalog[v.UID].Last; f.isRecovering(v) {
			id = f.journals[v.UID].Backup
		} else if last != nil {
			id = last.ID
		}

		// The catalog and the Lease are both outdated after a rollback of the datastore.
		outlived := slices.ContainsFunc(stored, func(b volumes.Backup) bool {
			return b.UID == v.UID && b.Time.Sub(f.renewed) > renewalSlack
		})
		i := slices.IndexFunc(stored, func(b volumes.Backup) bool { return b.ID == id && b.UID == v.UID })

		switch {
		case outlived && !c.resumes:
			return nil, fmt.Errorf("the destination has a newer backup of %s than the datastore knows", v.Ref())
		case i >= 0:
			chosen = append(chosen, stored[i])
		case id != "":
			return nil, fmt.Errorf("the last backup of %s is missing from the destination", v.Ref())
		}
	}
	return chosen, nil
}
