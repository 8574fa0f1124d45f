package site

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/health/healthcode"
)

const (
	// afterReboot is the promised wait for a server that the update window has rebooted.
	afterReboot = 15 * time.Minute
	// lastUnitsStop is how long before the end of its shutdown a host may have fallen silent.
	lastUnitsStop = 30 * time.Second
)

func TestVolumeRecovery_OfAServerThatNeverReturnsFromTheWindow(t *testing.T) {
	s, page := newBank(t), ReadSection(t, updatesPage, "Unattended")
	s.setUp()
	s.optIn(s.vault.name, s.books.name)
	s.Node1.Run(page.Command("allow-reboot") + "; touch /run/reboot-required; shimctl wait --for healthy --timeout 3m")
	for _, h := range s.Servers() {
		h.Run(hurryRestarts)
	}

	s.Logf("without the timer, only the backup before the reboot can have the receipt")
	s.Node1.Run("systemctl stop kineshim-volumes.timer; " + runUnit)
	s.storeReceipt(s.Node1, 1)
	down := s.loseInReboot(s.Node1, windowIn(page, 0))

	status := s.Node2.Until("shimctl status || true", "default/vault: "+recoveryStarts)
	promise := s.printed(status, "default/vault: "+recoveryStarts+".*")
	_, promised, _ := strings.Cut(promise, recoveryStarts)
	// The promise omits the seconds.
	if early := s.pastTimeOfDay(down.Add(afterReboot), promised); early.Abs() > time.Minute+lastUnitsStop {
		t.Errorf("the status says %q, but node1 has been down since %v", promise, down)
	}
	s.Node2.Run("kubectl get node node1 --no-headers", "SchedulingDisabled")
	if strings.Contains(s.Node2.Run("shimctl status --wide || true"), "is backing up") {
		t.Error("the status says that a server which is off is backing up")
	}

	time.Sleep(time.Until(down.Add(healthcode.Lookup(healthcode.PodsPinned).Grace)))
	s.awaitAlarm("wrong", healthcode.PodsPinned, promise)

	time.Sleep(time.Until(down.Add(afterReboot - lastUnitsStop)))
	s.Node2.Run("shimctl status || true; ! find /var/lib/rancher -name bank.db | grep .")

	s.requireReceipts(s.Node2, "1")
	s.requireRecoveredInTime(down.Add(afterReboot - recoveryAfter)) // as if it had crashed then
	s.requireNoAdviceToRestore()

	s.Logf("the server returns after all, and the run finishes")
	s.PowerOn(s.Node1)
	s.requireSetAside("1")
	s.Node2.Run("timeout 6m shimctl maintenance restart --follow", "by the update window has succeeded")
	s.Node2.Run("shimctl wait --for healthy --timeout 3m; ! kubectl get nodes | grep SchedulingDisabled")
}

// loseInReboot runs a command that leads to a host's reboot, from which that doesn't return. It returns
// when the shutdown has ended.
func (s *Site) loseInReboot(h *Host, command string) time.Time {
	s.t.Helper()
	s.BIOS = time.Hour
	boot := h.currentBoot()
	h.Run(command)

	select {
	case <-boot.Done:
	case <-time.After(5 * time.Minute):
		s.t.Fatalf("%s hasn't rebooted: %s", h.Name, h.Run("journalctl -u kineshim-restart; shimctl status || true"))
	}

	down := time.Now()
	h.PowerOff()
	return down
}

func (s *shop) requireNoAdviceToRestore() {
	s.t.Helper()
	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()

	for _, m := range s.inbox.all {
		if strings.Contains(m.Text, "shimctl volumes restore") || strings.Contains(m.Text, "isn't recovered") {
			s.t.Errorf("an alarm has denied the recovery: %s", m.Text)
		}
	}
}
