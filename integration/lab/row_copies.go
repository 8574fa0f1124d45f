package lab

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/internal/health/healthcode"
)

// These are from the members' logs.
const (
	isVoid  = "this voter is void"
	isSplit = "the cluster is split"
)

// copyRows have a remote W, which is copied or restarted.
var copyRows = []Row{
	{"98a", "remote W is copied; B meets the copy while it reaches the original; A-B cut",
		"the copy is void; only A serves", "A", meetsCopyAndOriginal},
	{"98b", "remote W is copied; B meets the copy while it reaches only A; A-B cut",
		"the original is void; only one server serves", aOrB, meetsCopyAndOtherServer},
	{"98c", "remote W is copied; B meets the copy alone; the link returns; node replace on B",
		"both report the split; A lists its writes", "B", splitEndsWithReplacement},
	{"98d", "as 98c, but the operator keeps A with serve --alone", "B lists its writes", "A", splitEndsWithServingAlone},
	{"98e", "a copy of B boots while the uplink is down; the uplink returns",
		"A reports the split, and keeps serving; serve --alone ends it", "A", copiedServerSplits},
	{"98f", "remote W moves by a snapshot while the old one is off; A loses power", "armed by itself; B takes over", "B",
		witnessMovesBySnapshot},
	{"98g", "remote W restarts 100 times while the uplink loses packets, and through failovers",
		"it is never void, and no split is reported", aOrB, witnessRestartsOften},
}

func (t *Trial) copyWitness() (stop func()) {
	t.Do("a snapshot of W is taken", func() error { return t.saveImage(t.W) })
	return t.startCopy(t.W)
}

// replaceCopiedWitness is the manual's last step.
func (t *Trial) replaceCopiedWitness(stopCopy func()) {
	stopCopy()
	t.reachOriginal()
	t.Do("an operator replaces W", func() error { return t.EnrollRemoteWitness(t.ctx, t.AnyServes()) })
}

func (t *Trial) neverLogged(text string, nodes ...string) {
	for _, node := range nodes {
		if line := t.lastLine(node, text); line != "" {
			t.Failf("the log of %s says: %s", node, line)
		}
	}
}

func meetsCopyAndOriginal(t *Trial) {
	stopCopy := t.copyWitness()
	t.dialsCopy(t.B)
	t.untilTrue("the copy is void", directProbeWithin, func() bool { return t.lastLine(foreign, isVoid) != "" })

	t.Fault("cut", t.A+"-"+t.B)
	t.OnlyServes(t.A, severalLeases)
	t.neverLogged(isVoid, t.W)

	stopCopy()
	t.reachOriginal()
}

func meetsCopyAndOtherServer(t *Trial) {
	t.losesOriginal(t.B)
	stopCopy := t.copyWitness()
	t.dialsCopy(t.B)
	t.logs(t.W, isVoid)

	t.Fault("cut", t.A+"-"+t.B)
	t.Serves(t.B)
	t.OnlyServes(t.B, severalLeases)

	t.Heal("cut", t.A+"-"+t.B)
	t.dialsCopy(t.A)
	t.Armed()
	t.neverLogged(isSplit, cluster.DataNodes...)
	t.replaceCopiedWitness(stopCopy)
}

// put writes a key of a side's own, outside the load's.
func (t *Trial) put(node string) {
	t.Until(node+" acknowledges a write", serveWithin, func(ctx context.Context) string {
		if _, err := t.Clients[node].Put(ctx, "/written-on/"+node, node); err != nil {
			return err.Error()
		}
		return ""
	})
}

// split makes A serve with the original and B with the copy, and then restores their link.
func (t *Trial) split() (stopCopy func()) {
	t.lossy, t.splitBrain = true, true
	t.Do("a snapshot of W is taken", func() error { return t.saveImage(t.W) })
	t.Fault("cut", t.A+"-"+t.B)
	t.losesOriginal(t.B)
	t.solo(t.A)

	stopCopy = t.startCopy(t.W)
	t.dialsCopy(t.B)
	t.Serves(t.B)
	t.put(t.A)
	t.put(t.B)

	t.Heal("cut", t.A+"-"+t.B)
	for _, node := range cluster.DataNodes {
		t.reports(node, cluster.Failing(healthcode.ClusterSplit, node))
	}
	t.OnlyServes(t.B, aWhile)
	t.answersNoRead(t.A)
	return stopCopy
}

// answersNoRead checks that the server without a majority doesn't answer from its own history.
func (t *Trial) answersNoRead(node string) {
	ctx, cancel := context.WithTimeout(t.ctx, aWhile)
	defer cancel()

	if r, err := t.Clients[node].Get(ctx, "/written-on/"+node); err == nil {
		t.Failf("%s has answered a linearizable read: %v", node, r.Kvs)
	}
}

// advises checks the remedy that shimctl status prints. That fails, since the cluster isn't armed.
func (t *Trial) advises(node string, words ...string) { t.statusHas(node, []string{"status"}, words) }

// advisesLastResort is the same for what only --wide prints in an outage.
func (t *Trial) advisesLastResort(node string, words ...string) {
	t.statusHas(node, []string{"status", "--wide"}, words)
}

func (t *Trial) statusHas(node string, command, words []string) {
	args := append([]string{"--socket", t.SocketPath(node)}, command...)
	out, _ := t.Net.Run(node, "", t.options.Binaries.Shimctl, args...)
	t.Logf("the status on %s:\n%s", node, out)

	if why := lacks(strings.Join(strings.Fields(out), " "), words); why != "" {
		t.Failf("the status on %s: %s", node, why)
	}
}

// recoversLostWrite checks that the replaced server has saved its acknowledged write.
func (t *Trial) recoversLostWrite(node string) {
	key := "/written-on/" + node
	t.Armed()
	t.advises(node, "WRITES WERE LOST")
	t.Must(t.shimctl(node, "", []string{"lost-writes", "recover", key}))

	r, err := t.Clients[cluster.Other(node)].Get(t.ctx, key)
	t.Must(err)
	if len(r.Kvs) != 1 {
		t.Failf("%s is missing after its recovery", key)
	}
}

func splitEndsWithReplacement(t *Trial) {
	stopCopy := t.split()
	for _, node := range cluster.DataNodes {
		t.advises(node, "THE CLUSTER IS SPLIT", fmt.Sprintf("n %s: shimctl node replace %s", t.B, t.A))
	}

	t.Replace(t.A)
	t.dialsCopy(t.A)
	t.recoversLostWrite(t.A)
	t.replaceCopiedWitness(stopCopy)
}

func splitEndsWithServingAlone(t *Trial) {
	stopCopy := t.split()
	t.advises(t.A, fmt.Sprintf("on %s: shimctl serve --alone --force", t.A))
	t.refused(t.A, "serve alone", "serve", "--alone", "--force")

	stopCopy()
	t.reachOriginal()
	t.keepsAlone(t.A)
	t.recoversLostWrite(t.B)
}

// keepsAlone stops the other members, makes the server serve alone, and replaces them.
func (t *Trial) keepsAlone(node string) {
	other := cluster.Other(node)
	t.Fault("kill-node", other, t.W)

	command := []string{"serve", "--alone", "--force"}
	t.Load.Jumped.Store(true)
	t.Until(node+" serves alone", serveWithin, func(context.Context) string {
		if err := t.shimctl(node, "serve alone", command); err != nil {
			return err.Error()
		}
		return ""
	})
	t.Serves(node)

	t.Replace(t.W)
	t.Replace(other)
}

func copiedServerSplits(t *Trial) {
	t.Must(t.Net.Cut(testnet.Around(foreign, t.A, t.B, Client)...))
	t.Do("an image of B is taken", func() error { return t.saveFrozenImage(t.B) })
	t.armedWith(t.A)

	t.losesOriginal(t.A)
	t.losesOriginal(t.B)
	t.solo(t.A)
	stopCopy := t.startCopy(t.B)
	t.logs(foreign, "gate open")

	t.reachOriginal()
	t.reports(t.A, cluster.Failing(healthcode.ClusterSplit, t.A))
	t.logs(t.B, isVoid)
	t.OnlyServes(t.A, aWhile)
	t.advises(t.A, fmt.Sprintf("on %s: shimctl serve --alone --force", t.A))

	stopCopy()
	t.keepsAlone(t.A)
}

func witnessMovesBySnapshot(t *Trial) {
	t.Fault("stop", t.W)
	t.ends(t.W, serveWithin)
	t.losesOriginal(t.A)
	t.losesOriginal(t.B)
	t.solo(t.A)

	stopCopy := t.copyWitness()
	t.dialsCopy(t.A)
	t.dialsCopy(t.B)
	t.armedWith(t.A)
	t.losesPrimary()

	t.PowerOn(t.A)
	t.Armed()
	t.replaceCopiedWitness(stopCopy)
}

func witnessRestartsOften(t *Trial) {
	const restarts, failoverEvery = 100, 20
	r := rand.New(rand.NewPCG(1, 1))
	var lossy []testnet.Cut
	for _, server := range cluster.DataNodes {
		for _, cut := range testnet.Both(server, t.W) {
			cut.Only = "numgen random mod 100 < 5"
			lossy = append(lossy, cut)
		}
	}

	for restart := range restarts {
		if restart%failoverEvery == 0 {
			t.Repair()
			t.Must(t.Net.Cut(lossy...))
			t.Armed()
			t.whoServes()
			t.Fault("kill-node", t.A)
		}

		t.Fault("kill", t.W)
		t.Heal("kill", t.W)
		t.Run(time.Duration(r.Int64N(int64(2 * time.Second))))
		if restart%failoverEvery == failoverEvery/2 {
			t.Serves(t.B)
			t.Heal("kill-node", t.A)
		}
	}

	t.Repair()
	t.Armed()
	t.neverLogged(isVoid, t.W)
	t.neverLogged(isSplit, cluster.Nodes...)
}
