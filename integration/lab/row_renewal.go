package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/raftwitness/member"
	"kineshim/status/checks"
)

var renewalRows = []Row{
	{"80a", "certificates renewed, then a power cut; A stays off", "B starts and takes over", "B", powerCutAfterRenewal},
	{"80b", "W replaced while a renewal waits for it", "the new W joins; the renewal completes", "A",
		witnessReplacedDuringRenewal},
	{"80c", "B freezes holding a lock on A during an upgrade of PostgreSQL", "A releases it; writes continue", "A",
		standbyFreezesDuringUpgrade},
	{"80d", "B or W boots with a clock that is years off", "status names it; armed once the clock is corrected", aOrB,
		bootsWithWrongClock},
	{"80e", "all three off for 13 months", "A or B serves; status names W's expired certificate", aOrB, offForAYear},
}

func powerCutAfterRenewal(t *Trial) {
	// After the power cut, B accepts sessions long before it has replayed this WAL.
	t.query(t.A, "CREATE TABLE lab_filler AS SELECT generate_series(1, 600000) AS n")
	t.Must(t.shimctl(t.A, "", []string{"certificates", "renew"}, "has a new certificate authority"))
	t.Run(aWhile)
	t.Armed()
	t.PowerOff(t.A, t.B, t.W)
	t.PowerOn(t.B, t.W)
	t.Serves(t.B)
	t.query(t.B, "DROP TABLE lab_filler")
}

func witnessReplacedDuringRenewal(t *Trial) {
	t.Fault("kill-node", t.W)
	// On B, so that A must have learned of the renewal although W is down.
	t.Do("an operator starts a renewal on "+t.B, func() error {
		control, err := t.AuthorityControl(t.B)
		if err == nil {
			_, err = control.Renew(t.ctx, &proto.RenewAuthorityRequest{Operator: "lab"})
		}
		return err
	})
	file := filepath.Join(t.Net.Dir(), "w-enrollment.json")
	t.untilTrue("W is replaced", serveWithin, func() bool {
		t.Run(time.Second)
		return t.shimctl(t.A, "", []string{"witness", "replace", "--out", file}) == nil
	})
	t.untilTrue("the renewal is complete", serveWithin, func() bool { return !t.renewing(t.A) && !t.renewing(t.B) })
	t.Must(t.Join(t.ctx, t.W, file))
	t.Must(os.Remove(file))
	t.Heal("kill-node", t.W)
	t.armedWith(t.A)
}

// renewing reports whether the data node trusts more than one certificate authority.
func (t *Trial) renewing(node string) bool {
	_, err := os.Stat(filepath.Join(t.DataDir(node), "tls", "ca-more.crt"))
	return err == nil
}

func standbyFreezesDuringUpgrade(t *Trial) {
	control, err := t.Control(t.B)
	t.Must(err)
	ctx, cancel := context.WithCancel(t.ctx)
	defer cancel()
	_, err = control.UpgradePostgres(ctx, &proto.UpgradePostgresRequest{To: t.state(t.B).GetPostgresMajor()})
	t.Must(err)
	const locks = "FROM pg_locks WHERE mode = 'ShareLock' AND granted AND relation = 'kine'::regclass"
	t.query(t.A, "DO $$ BEGIN WHILE NOT EXISTS (SELECT "+locks+") LOOP PERFORM pg_sleep(0.001); END LOOP; END $$")
	t.Must(syscall.Kill(t.PID(t.B), syscall.SIGSTOP)) // at once: the lock lasts only milliseconds
	began := t.Fault("freeze", t.B)
	t.Logf("B is frozen with %s locks on A", t.query(t.A, "SELECT count(*) "+locks))
	t.OnlyServes(t.A, severalLeases)
	t.PauseAtMost(began, stallAtMost)
	t.untilTrue("A has terminated B's sessions", serveWithin, func() bool {
		return t.number(t.A, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'kineshim_upgrade'") == 0
	})
	cancel()
	t.Heal("freeze", t.B)
	t.armedWith(t.A)
}

const hoursPerYear = 365 * 24

// reboot restarts the nodes with clocks that are off by some hours.
func (t *Trial) reboot(hoursOff int, nodes ...string) {
	t.Fault("kill-node", nodes...)
	for _, node := range nodes {
		t.Do(fmt.Sprintf("the clock of %s is %d h off", node, hoursOff), func() error {
			return setClock(t.Dir(), node, hoursOff)
		})
	}
	t.Heal("kill-node", nodes...)
}

func bootsWithWrongClock(t *Trial) {
	to1970 := -int(time.Now().Unix()/3600) + 1
	for _, node := range []string{t.B, t.W} {
		for _, off := range []int{36 * hoursPerYear, 5 * hoursPerYear} {
			t.reboot(off, node)
			t.says(t.A, node, "check the clocks")
			t.OnlyServes(t.A, aWhile/2)
			t.Do("the clock of "+node+" is corrected", func() error { return setClock(t.Dir(), node, 0) })
			t.armedWith(t.A)
		}
	}
	t.untilTrue("B has replaced the certificate that it dated in the future", serveWithin, func() bool {
		id, err := member.LoadIdentity(t.DataDir(t.B))
		t.Must(err)
		credentials, err := id.LoadCredentials(t.DataDir(t.B))
		t.Must(err)
		return credentials.Validity().NotBefore.Before(time.Now())
	})
	t.Logf("a clock that is behind prevents neither a renewal nor a failover")
	t.reboot(to1970, t.B, t.W)
	t.AnyServes()
	t.Armed()
	t.switchTo(t.A)
	t.Must(t.shimctl(t.B, "", []string{"certificates", "renew"}, "has a new certificate authority"))
	t.Armed()
	t.failsOver("kill-node", aWhile, failoverAtMost)
	for _, node := range []string{t.B, t.W} {
		t.Do("the clock of "+node+" is corrected", func() error { return setClock(t.Dir(), node, 0) })
	}
}

func offForAYear(t *Trial) {
	t.reboot(hoursPerYear*13/12, cluster.Nodes...)
	t.AnyServes()
	for _, node := range cluster.DataNodes {
		t.says(node, t.W, "its certificate expired on", "shimctl witness replace")
		s := t.status(node)
		report := checks.Report(s)
		if advice := strings.Join(append(report.Why(), report.Do()...), "\n"); strings.Contains(advice, "network") {
			t.Failf("the status of %s blames the network: %s", node, advice)
		}
	}
	t.Replace(t.W)
	t.Armed()
}
