package site

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// withFreezerV1 precedes a command that is to see only cgroup v1.
const withFreezerV1 = `unshare --mount sh -ec 'cd /sys/fs; mount -t tmpfs v1 cgroup; mkdir cgroup/freezer
	mount -t cgroup -o freezer v1 cgroup/freezer; exec "$@"' - `

func TestVolumeBackup_IsOnePointInTime(t *testing.T) {
	page := ReadPage(t, volumesPage)
	s := newBank(t)
	h := s.Node1
	s.awaitHealthy()
	h.Run("shimctl backup setup /mnt/nas/kineshim", "Volumes aren't backed up")
	h.Type("yes", "shimctl backup setup", "SIZE", "MiB", "Volumes are backed up hourly")
	h.Run(page.Command("volumes disable"))
	h.Run(page.Command("install restic"), "already the newest")
	h.Run(page.Block("setup --volumes"), s.vault.claim(), s.books.claim())
	s.awaitBackups(h) // only the timer starts these

	s.Logf("the audit detects what plain restic does to both databases")
	const plain = "RESTIC_PASSWORD=plain restic -q -r /root/plain "
	h.Run(plain + "init")
	for _, c := range s.cashiers() {
		h.Until("cd " + c.dir(h) + "; rm -rf /root/copy; " + plain + "backup .; " + plain + "restore latest -t /root/copy\n" +
			"test -s /root/copy/bank.db; ! " + audit("/root/copy"))
	}

	for round := range 15 {
		s.Logf("backups %d and %d of 30", 2*round+1, 2*round+2)
		s.backUp(h, hourPasses+runUnit)
	}
	if strings.Contains(h.until("cat /proc/self/cgroup"), ":freezer:") {
		s.backUp(h, withFreezerV1+backUpNow)
	}
	s.backUp(h, page.Command("volumes backup"))
	s.makePrimary(h)
	h.Run(page.Command("volumes check"), "no damage")
	s.requireQuiet()
	page.RequireAllUsed()
}

func (s *bank) requireQuiet() {
	s.t.Helper()
	s.awaitHealthy()
	for _, h := range s.Servers() {
		s.awaitCondition(healthcode.VolumeBackupFailed, h, health.OK)
		h.Run("shimctl status; ! shimctl status | grep 'code: .*volume'")
		h.Run("journalctl -u kineshim-volumes", "No entries")
		h.Run("systemctl list-units --failed 'kineshim*' 'run-*'", "0 loaded units")
	}
	s.Node1.Run("kubectl get pods -o jsonpath='[{..restartCount}]'", "[0 0]")
	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()
	for _, m := range s.inbox.all {
		s.t.Errorf("an alarm: %s", m.Text)
	}
}

// Periods with and without a backup alternate, so that other load on this machine affects both.
func TestVolumeBackup_MeasuresTheDatastoresLatency(t *testing.T) {
	s := newBank(t)
	h := s.Node1
	s.makePrimary(h)
	s.setUp()
	var without, with []time.Duration
	for range 5 {
		h.Run("head -c 200M /dev/urandom >" + s.vault.dir(h) + "/video; " + hourPasses +
			"systemctl stop kineshim-volumes.timer; sync -f " + storageDir)
		without = append(without, h.timeWrites("sleep 8")...)
		with = append(with, h.timeWrites(runUnit)...)
	}
	h.Run("shimctl volumes; test $(du -sm /mnt/nas/kineshim/volumes | cut -f1) -gt 1000")
	s.Logf("the p99 is %v in %d writes without a backup, and %v in %d with one",
		p99(without), len(without), p99(with), len(with))
	s.Logf("the ratio is %.2f; the target is at most 2", float64(p99(with))/float64(p99(without)))
}

// timeWrites writes a key 100 times per second, on one connection, while a command runs.
func (h *Host) timeWrites(command string) (all []time.Duration) {
	h.site.t.Helper()
	put := gateway("put?[1-99999]", fmt.Sprintf(`{"key":%q}`, encode("latency")))
	h.Run("(" + put + ` --fail-early --rate 100/s -w '%{stderr}%{time_total}\n') >/dev/null 2>times &
		` + command + "; kill $(pgrep -P $!) $!")
	lines := strings.Fields(h.until("cat times"))
	for _, line := range lines[1 : len(lines)-1] { // the first has the handshake, and the last may be cut off
		seconds, err := strconv.ParseFloat(line, 64)
		h.site.must(err)
		all = append(all, time.Duration(seconds*float64(time.Second)))
	}
	return all
}

func p99(all []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(all))[len(all)*99/100]
}
