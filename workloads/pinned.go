package workloads

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/workloads/rules"
)

const (
	// maxDescribed limits the applications whose backups a condition describes, and maxReleases its
	// release commands. Another member accepts ten details and ten steps.
	maxDescribed, maxReleases = 8, 3
	// maxArgumentBytes keeps a step within an alarm's line of 300 characters.
	maxArgumentBytes = 140
)

// pinned explains the condition PodsPinned.
func (s standpoint) pinned(c health.Condition, down string) health.Condition {
	stranded := s.stranded(down)
	c = c.Because(s.describeBackups(stranded)...)
	steps := s.restoreSteps(down, stranded)
	for _, a := range s.survey.applications {
		if a.OptedIn && slices.Contains(s.outage.Pinned, a.Workload) {
			c = appstatus.AskingForRecovery(c, a.Ref())
		}
	}

	// A restart of kineshim begins a new hold-off, which is no reason to expect the server again.
	s.rebooting = s.rebooting && !s.longGone
	if c, ok := s.expecting(c, down); ok {
		if !s.silent || len(steps) == 0 {
			return c.Wait(awaitK3s(down), "", "")
		}
		return c.Wait("wait for "+down+". Only if it is lost, restore its volumes as follows", "", "").Do(steps...)
	}

	c.Summary += fmt.Sprintf(": they can only run on %s, which is down.", down)
	if len(steps) == 0 {
		return c.Do(fmt.Sprintf("bring %s and its k3s back", down))
	}
	return c.Do(fmt.Sprintf("bring %s and its k3s back, which loses nothing. If you can't, restore its volumes "+
		"as follows", down)).Do(steps...)
}

// stranded returns the applications that are down because they are pinned to the server.
func (s standpoint) stranded(server string) []rules.PinnedWorkload {
	return slices.DeleteFunc(slices.Clone(s.survey.pinned[server]), func(w rules.PinnedWorkload) bool {
		return !slices.Contains(s.outage.Pinned, w.Workload)
	})
}

// describeBackups returns a line for each application.
func (s standpoint) describeBackups(all []rules.PinnedWorkload) (lines []string) {
	for i, w := range all {
		if i == maxDescribed {
			return append(lines, fmt.Sprintf("and %d more, which shimctl workloads lists", len(all)-i))
		}

		var parts []string
		for _, claim := range w.Claims {
			name := strings.TrimPrefix(claim.Ref, w.Namespace+"/")
			parts = append(parts, fmt.Sprintf("volume %s (%s)", name, s.describeBackup(claim)))
		}
		if w.OtherReason != "" {
			parts = append(parts, "pinned ("+w.OtherReason+")")
		}
		lines = append(lines, w.Ref()+": "+strings.Join(parts, ", "))
	}
	return lines
}

func (s standpoint) describeBackup(claim rules.LocalClaim) string {
	if claim.Excluded {
		return "excluded from backups"
	}
	return withBackup(rules.Volume{ClaimUID: claim.UID}, s.catalog).Backup(time.Now())
}

// restoreSteps returns the commands that start a lost server's applications on the other one, in
// order. It returns none if there is nothing to restore.
func (s standpoint) restoreSteps(lost string, stranded []rules.PinnedWorkload) (steps []string) {
	var lacking []string
	restorable := false
	for _, w := range stranded {
		var missing []string
		for _, claim := range w.Claims {
			if s.catalog.lacks(claim) {
				missing = append(missing, claim.Ref)
			}
		}

		// The restore skips an application without any backup, so that needn't give up its files.
		if len(missing) < len(w.Claims) {
			restorable = true
			lacking = append(lacking, missing...)
		}
	}
	if !restorable {
		return nil
	}

	survivor := s.survivorOf(lost)
	if lost == s.self || s.incident.proof == "" {
		steps = append(steps, confirmOff(lost, survivor))
	}

	releases := argumentLists(lacking)
	for _, claims := range releases[:min(len(releases), maxReleases)] { // the restore names any others
		steps = append(steps, fmt.Sprintf("only if these volumes, which can't be restored, may start EMPTY, "+
			"on %s: sudo shimctl volumes release %s", survivor, claims))
	}
	return append(steps, fmt.Sprintf("to restore the backups, which lack any later changes, "+
		"on %s: sudo shimctl volumes restore --server %s", survivor, lost))
}

// argumentLists joins the distinct claims into lists of at most maxArgumentBytes, or of one claim.
func argumentLists(claims []string) (lists []string) {
	for _, claim := range slices.Compact(slices.Sorted(slices.Values(claims))) {
		if last := len(lists) - 1; last >= 0 && len(lists[last])+len(claim) < maxArgumentBytes {
			lists[last] += " " + claim
		} else {
			lists = append(lists, claim)
		}
	}
	return lists
}

// leftDown returns what shimctl node off prints about the applications that it doesn't move.
func (s standpoint) leftDown() []string {
	stranded := s.stranded(s.other)
	return append(s.describeBackups(stranded), s.restoreSteps(s.other, stranded)...)
}

// stopping returns what shimctl maintenance start prints about this server's pinned applications.
func (s standpoint) stopping() (lines []string) {
	var movable []string
	allMovable, hasBackups := true, false
	for _, w := range s.survey.pinned[s.self] {
		obstacle := w.OtherReason
		if i := slices.IndexFunc(w.Claims, func(c rules.LocalClaim) bool { return c.Excluded }); i >= 0 {
			obstacle = "volume " + w.Claims[i].Ref + " is excluded from backups, so it can't be moved"
		}

		switch {
		case w.ServesElsewhere:
		case obstacle != "":
			lines = append(lines, fmt.Sprintf("%s will stop with %s: %s", w.Workload, s.self, obstacle))
		default:
			lines = append(lines, fmt.Sprintf("%s will stop with %s, unless you move its volumes", w.Workload, s.self))
		}

		for _, claim := range w.Claims {
			hasBackups = hasBackups || !s.catalog.lacks(claim)
			if w.ServesElsewhere || obstacle != "" {
				allMovable = false
			} else if !slices.Contains(movable, claim.Ref) {
				movable = append(movable, claim.Ref)
			}
		}
	}
	if len(movable) == 0 {
		return lines
	}

	if !hasBackups {
		lines = append(lines, "Moving volumes requires that their backups are enabled: see sudo shimctl volumes")
	}
	arguments := "--server " + s.self
	if !allMovable {
		arguments = strings.Join(movable, " ")
	}
	return append(lines, fmt.Sprintf("To move the volumes, on %s: sudo shimctl volumes move %s", s.other, arguments))
}
