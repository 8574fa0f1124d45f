package site

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/alarm"
)

const (
	movePage      = "docs/operate/move.md"
	aroundReboot  = "Around a reboot"
	installRestic = "install /lab/files/restic-newest /usr/local/bin/restic"
)

func TestVolumeMove_ThereAndBackLosesNoWrite(t *testing.T) {
	page := ReadPage(t, movePage, aroundReboot)
	s := newOffice(t, "1800m")
	Wait(s.Node1.Start(installRestic), s.Node2.Start(installRestic))
	inVault := "cd " + s.vault.dir(s.Node1) + "; "
	s.Node1.Run(inVault + `mkdir photos cache; head -c 1G /dev/urandom | split -b 4M - photos/; echo excluded >cache/file
		kubectl annotate pvc vault kineshim/backup-exclude=cache; ` + createOddFiles)
	describe := inVault + "cat photos/* cache/file | cksum; " + describeOddFiles
	files := s.Node1.Run(describe)

	s.awaitHealthy()
	s.Node1.Run(setUpVolumes + "; " + runUnit + "; shimctl volumes")
	s.Node1.Run("kubectl get pods -o jsonpath='[{..restartCount}]'", "[0 0 0]")

	advice := s.Node1.Run("shimctl maintenance start", "vault", "books", "scanner", page.Command("--server node1"))
	s.move(s.Node2, s.advisedOn(s.Node2, advice)[0])
	s.Node2.Run(describe, files)
	s.Node1.Run("shimctl maintenance end; ! pgrep sqlite3")
	s.Node2.Run(runUnit)

	s.move(s.Node1, strings.Replace(page.Command("shop/data"), "shop/data", "default/{vault,books,inbox}", 1))
	s.Node1.Run(describe, files)
	s.backUp(s.Node1, "shimctl backup now --volumes")
	s.Node1.Run("shimctl volumes backups default/vault", "node1", "node2")

	s.Logf("the old copies leave no space for a restore on node2, until they are deleted as advised")
	s.Node2.Run(runUnit)
	s.Node2.AwaitCondition(healthcode.VolumeRestoreUnready, "node2", health.Failing)
	aside := s.Node2.AwaitCondition(healthcode.VolumeSetAside, "node2", health.Failing)
	s.Node2.Run("shimctl status; shimctl volumes")
	s.Node2.Run(strings.Join(s.advisedOn(s.Node2, strings.Join(aside.Remedy, "\n")), "\n") + "\n" + runUnit)
	s.Node2.AwaitCondition(healthcode.VolumeSetAside, "node2", health.OK)
	s.Node2.AwaitCondition(healthcode.VolumeRestoreUnready, "node2", health.OK)

	s.awaitHealthy()
	if m := s.inbox.last(alarm.Workloads); m.Text != "" {
		t.Errorf("a planned move has raised an alarm: %s", m.Text)
	}
	page.RequireAllUsed()
}

func TestVolumeMove_RunsUnwatched(t *testing.T) {
	page := ReadSection(t, movePage, aroundReboot)
	s := newOffice(t, "400m")
	Wait(s.Node1.Start(installRestic), s.Node2.Start(installRestic))
	s.awaitHealthy()
	s.Node1.Run(setUpVolumes + "; " + runUnit)

	s.makePrimary(s.Node2)
	advice := s.Node1.Run(page.Command("maintenance start"))
	s.move(s.Node2, s.advisedOn(s.Node2, advice)[0])
	s.Node1.Reboot(page.Command("sudo reboot"))
	s.Node1.Run(page.Command("maintenance end"))
	s.Node1.Until("shimctl status || true", "the old copy of default/books from a move")
	s.Node1.Run(page.Exactly("sudo shimctl wait --for healthy"))
	s.move(s.Node1, page.Command("--server node2"))
	page.RequireAllUsed()

	s.Logf("the terminal is closed while the pods are stopped")
	s.Node2.Run(`systemctl stop kineshim-volumes.timer kineshim-volumes
		script -qfc 'sudo shimctl volumes move default/books --yes' terminal </dev/null &>/dev/null &
		until grep -qs 'Stopping pod' terminal; do kill -0 $!; sleep 0.05; done; kill -KILL $!`)
	s.awaitWrite("books", s.Node2)
	s.requireReceipts("books", time.Now())
	s.Node2.until("! pgrep -x shimctl")
	s.Node2.Run(`uid=$(kubectl get pvc books -o jsonpath={.metadata.uid})
		grep '"last":{[^}]*"server":"node2"' /var/lib/kineshim-volumes/claims/$uid.json`)
	if m := s.inbox.last(alarm.Workloads); m.Text != "" {
		t.Errorf("planned work has raised an alarm: %s", m.Text)
	}

	s.Logf("a move is killed, and then its target is lost")
	s.Node2.Run(fmt.Sprintf(killRestore, "shimctl volumes move default/index --yes", "the last changes", 0.0), "Lost")
	s.awaitAlarm("wrong", healthcode.PodsPending, "on node2: sudo shimctl volumes move default/")
	refuses(t, s.Node1, "shimctl wait --for healthy --timeout 2s", "default/scanner to node2 was interrupted")

	s.Node2.PowerOff()
	s.Node1.AwaitCondition(healthcode.PodsPinned, "", health.Failing) // books
	down := s.Node1.AwaitCondition(healthcode.PodsPending, "", health.Failing)
	s.Node1.Try("shimctl status")
	s.Node1.Run(answer("restart pods", s.advisedOn(s.Node1, strings.Join(down.Remedy, "\n"))[0]), "Moved")

	s.PowerOn(s.Node2) // the clients use its address
	s.awaitWrite("scanner", s.Node1)
	s.requireReceipts("scanner", time.Now())
}

// A source without a timer proves that the request has started its job: otherwise, the move would time out.
func TestVolumeMove_NeedsTimerOnlyOnPreviousRelease(t *testing.T) {
	const (
		move      = "shimctl volumes move default/vault default/books --yes"
		stopTimer = "systemctl stop kineshim-volumes.timer; " + runUnit
	)
	s := newBank(t)
	previous := s.buildPreviousPackages()
	s.setUp()
	moveTo := func(h *Host) {
		t.Helper()
		began := time.Now()
		h.Run(move, "Moved default/vault", "Moved default/books")
		s.Logf("the move to %s took %.0f s", h.Name, time.Since(began).Seconds())
		s.awaitCashiers(h)
	}

	for _, h := range s.Servers() {
		h.Run(stopTimer)
	}
	moveTo(s.Node2)
	s.Node2.Run("test ! -e /run/kineshim/move-requested") // the target's job isn't started

	s.Logf("node2 is rolled back, and answers by its timer")
	s.Node2.Run("dpkg -i " + previous + "/kineshim_*.deb; systemctl restart kineshim")
	s.Node2.Run("systemctl list-units 'kineshim-*.path' | grep '^0 loaded units'")
	s.Node2.Until("shimctl wait")
	moveTo(s.Node1)

	s.Logf("node1 still needs no timer, also for node2's older request")
	s.Node1.Run(stopTimer)
	moveTo(s.Node2)
}

// move requires that a command brings all applications to a server, with all acknowledged writes.
func (s office) move(to *Host, command string) {
	s.t.Helper()
	began := time.Now()
	to.Run(answer("restart pods", command), "Backed up")

	for name := range officePorts {
		s.awaitWrite(name, to)
		s.requireReceipts(name, time.Now())
		s.Logf("%s was down for %.1f s", name, s.longestGap(name, began).Seconds())
	}
	s.requireNoEmptyStart(to)
}

// This test uses Debian 12's restic 0.14.
func TestVolumeMove_SurvivesKillsAndAFailover(t *testing.T) {
	const move = "shimctl volumes move default/index --yes"
	s := newOffice(t, "200m")
	refuses(t, s.Node2, move, "backup setup --volumes")
	s.Node1.Run(setUpVolumes + "; " + runUnit)
	s.Node2.Until("shimctl status | grep ^Backup", "up to date") // although one claim is empty
	s.Node1.Run(hurryTimer)

	const podUID = "kubectl get pod -l app=scanner -o jsonpath={.items[*].metadata.uid}"
	pod := s.Node1.Run(podUID)
	s.Node1.Run("mount -t tmpfs nested " + storageDir + "/*_inbox/new")
	refuses(t, s.Node2, move, "another file system is mounted")
	s.Node1.Run("umount "+storageDir+"/*_inbox/new; "+podUID, pod)

	s.Logf("a killed move is undone")
	s.Node2.Run(fmt.Sprintf(killRestore, move, "Stopping pod", 1.0), "older than 0.17", "Lost")
	s.Node1.Run(move)
	s.awaitWrite("scanner", s.Node1)
	s.requireReceipts("scanner", time.Now())

	s.Logf("the source's job and the primary are killed while the pods are stopped")
	s.makePrimary(s.Node1)
	moving := s.Node2.Start(move + " | tee moving")
	s.Node2.until("cat moving", "the last changes")
	s.Node1.Run("systemctl kill -s KILL kineshim-volumes kineshim")
	moving()
	s.awaitWrite("scanner", s.Node2)
	s.requireReceipts("scanner", time.Now())
	s.awaitHealthy()
}

func TestVolumeRestore_FollowsTheAlarm(t *testing.T) {
	s := newOffice(t, "120m")
	s.Node1.Run("head -c 100M /dev/urandom >" + s.vault.dir(s.Node1) + "/video")
	s.awaitHealthy()
	backedUp := time.Now()
	s.Node1.Run(setUpVolumes + "; " + runUnit)
	s.Node2.Run(runUnit)
	s.Node2.AwaitCondition(healthcode.VolumeRestoreUnready, "node2", health.Failing)

	s.Node1.PowerOff()
	time.Sleep(5 * time.Minute) // the alarm's grace period
	s.awaitAlarm("wrong", healthcode.PodsPinned, "volumes restore")
	s.Node2.Run(hasOnePod("vault", s.Node1))
	s.requireAlarmStays(s.Node2, healthcode.PodsPinned)

	m := s.inbox.last(alarm.Workloads)
	s.must(contains(m.Text, []string{"default/vault", "default/books", "default/scanner", "min ago"}))
	commands := slices.Compact(s.advisedOn(s.Node2, strings.Join(m.Do, "\n")))
	if len(commands) != 2 {
		t.Fatalf("the alarm advises %q, want node off and a restore", commands)
	}

	s.Logf("the application that doesn't fit stops no other")
	s.Node2.Run(answer("node1 is off", commands[0]))
	restore := answer("replace files", commands[1])
	refuses(t, s.Node2, restore, "of free space")
	s.awaitWrite("scanner", s.Node2)
	s.awaitWrite("books", s.Node2)
	s.Node2.AwaitStatus("it still advises the restore", func(st Status) bool { return st.Advises(commands[1]) })

	s.Node2.Run("mount -o remount,size=400m " + storageDir + "; " + restore)
	for name := range officePorts {
		s.awaitWrite(name, s.Node2)
		s.requireReceipts(name, backedUp)
	}
	s.requireNoEmptyStart(s.Node2)

	s.PowerOn(s.Node1)
	s.AwaitNodes(s.Node1)
	s.Node2.AwaitCondition(healthcode.VolumeSetAside, "node1", health.Failing)
	s.await("an alarm reports the restore", func() string {
		time.Sleep(retryEvery)
		s.inbox.mu.Lock()
		defer s.inbox.mu.Unlock()
		for _, m := range s.inbox.all {
			if strings.Contains(m.Text, "default/vault was restored from its backup of") {
				return ""
			}
		}
		return "none does"
	})
	s.awaitHealthy()
}
