package site

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
	"kineshim/status/alarm"
)

const (
	recoveryPage = "docs/set-up/recovery.md"
	// recoveryAfter is the promised wait, and recoveryLimit the promised time until the answer.
	recoveryAfter, recoveryLimit = 5 * time.Minute, 7 * time.Minute
	// recoveryStarts is followed by a time of day.
	recoveryStarts = "wait: recovery starts at "
)

// pastTimeOfDay returns how long after the nearest such time of day a moment is. The hosts use UTC.
func (s *Site) pastTimeOfDay(moment time.Time, timeOfDay string) time.Duration {
	s.t.Helper()
	const day = 24 * time.Hour
	timeOfDay, _, _ = strings.Cut(timeOfDay, ",") // the rest of the plan
	clock, err := time.Parse("15:04 UTC", timeOfDay)
	s.must(err)

	past := moment.Sub(moment.Truncate(day)) - clock.Sub(clock.Truncate(day))
	return past - past.Round(day)
}

// optIn follows the manual on node1, which has the claims, until node2 would recover them.
func (s *Site) optIn(claims ...string) {
	s.t.Helper()
	page := ReadPage(s.t, recoveryPage)
	s.Node1.Run(strings.Replace(page.Command("annotate"), "gitea", strings.Join(claims, " "), 1))
	s.Node1.Run(backUpNow)

	s.Node2.Run(runUnit)
	for _, claim := range claims {
		s.Node1.Until(page.Command("shimctl workloads")+" | grep "+claim, appstatus.Recovers)
	}
}

// newRecoveringBank has both cashiers opted in. Each has receipt 1 in its backup, and receipt 2 only
// on node1. prepare runs there before the backup.
func newRecoveringBank(t *testing.T, prepare string) *bank {
	s := newBank(t)
	s.setUp()
	s.Node1.Run(prepare)

	s.storeReceipt(s.Node1, 1)
	s.optIn(s.vault.name, s.books.name)
	s.storeReceipt(s.Node1, 2)
	return s
}

// joinInOneRelease gives both cashiers the label of one Helm release, which replaces their pods.
func (s *bank) joinInOneRelease() {
	s.t.Helper()
	const patch = `{"spec": {"template": {"metadata": {"labels": {"app.kubernetes.io/instance": "bank"}}}}}`
	for _, c := range s.cashiers() {
		s.Node1.Run(fmt.Sprintf("kubectl patch %s %s -p '%s'", c.kind, c.name, patch))
	}

	for _, c := range s.cashiers() {
		s.Node1.Until(fmt.Sprintf(`test "$(kubectl get pod -l app=%s --no-headers -L app.kubernetes.io/instance |
			awk '{print $3, $NF}')" = 'Running bank'`, c.name))
	}
	s.awaitCashiers(s.Node1)
}

// wrapRestic puts a script in restic's place, and restic in /usr/bin/restic.real.
func (h *Host) wrapRestic(script string) {
	h.site.t.Helper()
	h.Write("/root/restic", script)
	h.Run("restic=$(command -v restic); mv $restic /usr/bin/restic.real; install restic $restic")
}

func (s *bank) storeReceipt(h *Host, number int) {
	s.t.Helper()
	for _, c := range s.cashiers() {
		h.until(fmt.Sprintf("curl -sSf -m 5 'http://%s:%s/cgi-bin/put?%d' | grep stored", h.Address, c.port, number))
	}
}

// requireReceipts requires that both cashiers run on a server, and have exactly these receipts.
func (s *bank) requireReceipts(h *Host, want string) {
	s.t.Helper()
	s.awaitCashiers(h)
	for _, c := range s.cashiers() {
		s.requireServing(h, c, want)
	}
}

// requireServing requires that a cashier runs on a server, and has exactly these receipts.
func (s *bank) requireServing(h *Host, c *cashier, want string) {
	s.t.Helper()
	got := h.until(fmt.Sprintf("curl -sSf -m 9 http://%s:%s/cgi-bin/list | uniq | xargs | grep end", h.Address, c.port))
	if got != want+" end" {
		s.t.Fatalf("%s has the receipts %q, want %q", c.name, got, want)
	}
	h.until("test $(kubectl get pod -A -l app=" + c.name + " -o jsonpath={..nodeName}) = " + h.Name)
}

// requireNothingLost requires that node1 keeps its applications after its return.
func (s *bank) requireNothingLost() {
	s.t.Helper()
	s.AwaitNodes(s.Node1)
	s.Node2.Run("timeout 2m " + runUnit + "; journalctl -u kineshim-volumes -o cat")
	s.requireReceipts(s.Node1, "1 2")

	s.Node2.Run("! find /var/lib/rancher -name bank.db | grep .")
	if m := s.inbox.last(alarm.LostWrites); strings.Contains(m.Text, string(healthcode.VolumeRecovered)) {
		s.t.Errorf("a false alarm: %s", m.Text)
	}
}

// awaitRecovered requires that node2 serves the backups in time, but not too early, and says so.
func (s *bank) awaitRecovered(since time.Time) {
	s.t.Helper()
	time.Sleep(time.Until(since.Add(recoveryAfter - 10*time.Second)))
	s.Node2.Run("shimctl status || true; ! find /var/lib/rancher -name bank.db | grep .")

	s.requireReceipts(s.Node2, "1")
	s.requireRecoveredInTime(since)
	s.Node2.Run("journalctl -u kineshim-volumes; ! kubectl get node node1 -o yaml | grep out-of-service")

	dir := s.vault.dir(s.Node2)
	s.await("the alarm names the loss", func() string {
		time.Sleep(retryEvery)
		return problem(contains(s.inbox.last(alarm.LostWrites).Text, []string{"lacks the changes from", dir}))
	})

	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()
	for _, m := range s.inbox.all {
		if strings.Contains(m.Text, "shimctl volumes restore") {
			s.t.Errorf("an alarm has advised a restore by hand: %s", m.Text)
		}
	}
}

func (s *Site) requireRecoveredInTime(since time.Time) {
	s.t.Helper()
	took := time.Since(since)
	if s.Logf("the applications answer after %.0f s", took.Seconds()); took > recoveryLimit {
		s.t.Errorf("the limit is %v", recoveryLimit)
	}
}

// requireSetAside requires that node1, after its return, keeps these receipts to itself.
func (s *bank) requireSetAside(want string) {
	s.t.Helper()
	s.AwaitNodes(s.Node1)
	s.Node1.Until("! pgrep sqlite3")
	for _, c := range s.cashiers() {
		aside := s.Node1.Until("ls -d " + c.dir(s.Node2) + ".replaced-*")
		s.Node1.Run("sqlite3 "+aside+"/bank.db 'SELECT DISTINCT number FROM receipts' | xargs", want)
		s.Node1.Until("shimctl volumes", aside) // k3s restarts if it has lost a leader lease
	}

	s.requireReceipts(s.Node2, "1")
	s.requireNoEmptyStart(s.Node1)
}
