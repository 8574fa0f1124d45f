package lab

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/livedir"
)

var identityRows = []Row{
	{"38", "W's Raft log damaged", "W refuses to start, says how to re-enroll", "A", func(t *Trial) {
		t.damageLog(t.W)
		t.refusesToStart(t.W, "Raft log")
		t.OnlyServes(t.A, aWhile)
		t.Replace(t.W)
		t.armedWith(t.A)
	}},
	{"39", "A's or B's Raft log damaged", "re-enrolled as a new voter; PostgreSQL data kept", "other", func(t *Trial) {
		for _, victim := range []string{t.B, t.A} { // the standby's log, and then the primary's
			t.switchTo(t.A)
			other := cluster.Other(victim)
			t.damageLog(victim)
			t.Serves(other)
			t.refusesToStart(victim, "Raft log")
			if _, err := os.Stat(filepath.Join(t.pgdata(victim), "PG_VERSION")); err != nil {
				t.Failf("the database is lost with the Raft log: %v", err)
			}
			t.OnlyServes(other, aWhile)
			before := t.lastLine(victim, `"action":"clone"`)
			t.Replace(victim)
			t.Armed()
			if t.lastLine(victim, `"action":"clone"`) != before {
				t.Failf("the database that %s had was not used: it was cloned", victim)
			}
		}
	}},
	// A voter that has forgotten its votes doesn't vote, whether it notices by itself or learns it
	// from the others.
	{"40", "W's disk wiped, same identity comes back", "it does not vote until re-enrolled", "A", func(t *Trial) {
		log := t.raftLog(t.W)
		inCluster, err := filepath.Rel(t.DataDir(t.W), log)
		t.Must(err)
		inCluster, _, _ = strings.Cut(inCluster, "/") // the witness keeps a directory for each of its clusters
		t.refusesWithout(log, "must be re-enrolled")
		t.refusesWithout(filepath.Join(t.DataDir(t.W), inCluster), "joined no cluster")
		t.blankWitness()
		t.Start(t.W)
		t.doesNotVote("wiped")
		t.Replace(t.W)
		t.armedWith(t.A)
	}},
	// The image is first from a previous incarnation, and then an earlier state of the current one.
	{"41", "W restored from an old image", "refused: peers know a later incarnation", "A", func(t *Trial) {
		for _, previous := range []bool{true, false} {
			t.Do("take an image of W", func() error { return t.saveImage(t.W) })
			if previous {
				t.Do("stop W", func() error { return t.Stop(t.ctx, t.W) })
				t.Start(t.W)
				t.Armed()
			}
			for range 2 { // so that W has voted, and agreed on something, that the image has forgotten
				t.switchOver()
				t.Armed()
			}
			t.Run(2 * time.Second) // until the others have recorded W's progress
			t.Do("kill W, which comes back with the image", func() error {
				return errors.Join(t.KillNode(t.W), t.restoreImage(t.W, "."))
			})
			t.Start(t.W)
			t.whoServes()
			t.doesNotVote("restored")
			t.Replace(t.W)
			t.armedWith(t.A)
		}
	}},
	{"42", "A or B restored from an old image",
		"refused as primary: epoch, timeline or LSN below the Raft record", "other", restored},
}

func restored(t *Trial) {
	// Only A's database is old. A is recorded as in sync, and its database lacks what the record
	// requires.
	t.fallsBack("pgdata")
	t.isDown(t.A)
	t.PowerOn(t.B)
	t.Serves(t.B)
	t.Until("A has the cluster's data again", armWithin, func(context.Context) string {
		if st := t.state(t.A); !st.GetStreaming() {
			return st.GetRole() + ": " + st.GetRoleReason()
		}
		return ""
	})
	t.Armed()
	t.whoServes()

	// All of A is old. It has forgotten what it agreed to since, so it is no longer a voter,
	// whatever its database contains.
	t.fallsBack(".")
	t.says(t.A, t.A, "restored", "shimctl node replace")
	t.noneServes(severalLeases)
	t.PowerOn(t.B)
	t.Serves(t.B)
	t.Replace(t.A)
	t.armedWith(t.B)
	t.Must(os.RemoveAll(t.image(t.A)))
}

// refusesToStart starts a node that must exit by itself, with an error that contains the words.
func (t *Trial) refusesToStart(node, words string) {
	t.Start(node)
	t.ends(node, 15*time.Second)
	says := t.lastLine(node, ": ")
	t.Logf("%s says: %s", node, says)
	if !strings.Contains(says, words) {
		t.Failf("%s does not report %s: %q", node, words, says)
	}
}

// refusesWithout takes a file or directory away from the witness, which must refuse to start, and
// puts it back.
func (t *Trial) refusesWithout(path, words string) {
	aside := filepath.Join(t.DataDir(t.W), "lab-aside", "kept") // too deep for the witness to look there
	t.Do("kill W and remove "+filepath.Base(path), func() error {
		return errors.Join(t.KillNode(t.W), os.MkdirAll(filepath.Dir(aside), 0o700), os.Rename(path, aside))
	})
	t.refusesToStart(t.W, words)
	t.OnlyServes(t.A, aWhile)
	t.Do("put it back", func() error { return errors.Join(os.RemoveAll(path), os.Rename(aside, path)) })
	t.Start(t.W)
	t.Armed()
}

// raftLog returns the path of a node's Raft log.
func (t *Trial) raftLog(node string) string {
	dir, err := t.RaftDir(node)
	t.Must(err)
	return filepath.Join(dir, "raft.db")
}

// damageLog kills a node and overwrites its Raft log.
func (t *Trial) damageLog(node string) {
	path := t.raftLog(node)
	t.Do("kill "+node+" and damage its Raft log", func() error {
		err := t.KillNode(node)
		if err != nil {
			return err
		}
		b, err := os.ReadFile(path)
		return errors.Join(err, os.WriteFile(path, []byte(strings.Repeat("damaged ", len(b)/8)), 0o600))
	})
}

// blankWitness kills the witness and deletes its state, except for its identity.
func (t *Trial) blankWitness() {
	dir, err := t.RaftDir(t.W)
	t.Must(err)
	t.Do("kill W; its disk is wiped, its identity is not", func() error {
		return errors.Join(t.KillNode(t.W), cluster.Wipe(dir))
	})
}

// doesNotVote checks that a restarted witness is refused for the given reason, and that its vote
// doesn't count: nothing happens that needs the majority of it and another member.
func (t *Trial) doesNotVote(why string) {
	t.says(t.A, t.W, why, "shimctl witness replace")
	t.OnlyServes(t.A, aWhile)
	t.PowerOff(t.A)
	t.isDown(t.B, "failover needs the witness")
	t.PowerOn(t.A)
	t.whoServes() // the two are a majority, and the record says that either has everything
}

// whoServes waits until some node serves, and calls it A from now on.
func (t *Trial) whoServes() {
	t.A = t.AnyServes()
	t.B = cluster.Other(t.A)
}

// image is where the image of a node's disk is.
func (t *Trial) image(node string) string { return filepath.Join(t.Net.Dir(), "image-of-"+node) }

// saveImage copies the disk of a node, which may be running.
func (t *Trial) saveImage(node string) error {
	return livedir.Archive(t.image(node), t.DataDir(node))
}

// restoreImage replaces a directory of the node's disk, or all of it, with the image's.
func (t *Trial) restoreImage(node, part string) error {
	to := filepath.Join(t.DataDir(node), part)
	if err := cluster.Empty(to); err != nil {
		return err
	}
	return exec.CommandContext(t.ctx, "cp", "-a", filepath.Join(t.image(node), part)+"/.", to).Run()
}

// fallsBack restores a part of A's disk from an image, while A is the primary and B is lost.
func (t *Trial) fallsBack(part string) {
	t.Do("stop A, and take an image of its disk", func() error {
		return errors.Join(t.Stop(t.ctx, t.A), t.saveImage(t.A))
	})
	t.Serves(t.B)
	t.Start(t.A)
	t.Armed()
	t.switchTo(t.A)
	t.PowerOff(t.A, t.B)
	t.Do("A comes back with the image", func() error {
		if err := t.Net.Disk(t.A).Remount(); err != nil {
			return err
		}
		if err := t.restoreImage(t.A, part); err != nil {
			return err
		}
		return exec.CommandContext(t.ctx, "sync", "-f", t.DataDir(t.A)).Run()
	})
	t.PowerOn(t.A)
}
