package site

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/health/healthcode"
	"kineshim/status/alarm"
)

func TestVolumeRecovery_AfterAPowerCut(t *testing.T) {
	s := newRecoveringBank(t, "cd "+storageDir+"/*_vault; head -c 1G /dev/urandom >photos; cksum photos >sum")
	s.Node1.Run("shimctl status || true", "After 5 minutes, it restores default/books, default/vault.")

	s.Node1.PowerOff()
	s.awaitRecovered(time.Now())
	s.Node2.Run("cd " + s.vault.dir(s.Node2) + "; cksum photos | cmp - sum")
	s.backUp(s.Node2, backUpNow)

	s.PowerOn(s.Node1)
	s.requireSetAside("1 2")
}

func TestVolumeRecovery_OfGiteaWithALaterPush(t *testing.T) {
	s := newTutorial(t)
	s.startGitea()
	s.backUp()
	s.optIn("gitea")

	commit := func(file string) string {
		return s.api("repos/demo/notes/contents/"+file) + ` -o /dev/null -d '{"content": "` + encode(file) + `"}'`
	}
	s.Witness.Run(commit("late.md"))

	s.Node1.PowerOff()
	cut := time.Now()
	time.Sleep(recoveryAfter)
	s.Witness.Until(s.api(notesReadme), readmeText)
	s.requireRecoveredInTime(cut)

	s.Logf("the database is current, and the lost push can be repeated")
	s.Witness.Run(s.api(notesIssue), issueTitle)
	late := s.api(strings.Replace(notesReadme, "README", "late", 1))
	s.Witness.Run("! "+late, "404")
	s.Witness.Run(commit("late.md")+"; "+late, "late.md")
}

func TestVolumeRecovery_SparesAServerThatReturnsAfterFourMinutes(t *testing.T) {
	s := newRecoveringBank(t, "true")
	s.Node1.PowerOff()
	crash := time.Now()

	time.Sleep(4 * time.Minute)
	s.PowerOn(s.Node1)
	time.Sleep(time.Until(crash.Add(recoveryAfter + 30*time.Second)))
	s.requireNothingLost()
}

// holdDownloads makes restic's restores wait for a file, as a slow link would.
const holdDownloads = `#!/bin/sh
case " $* " in *" restore "*)
	touch /run/downloading
	until [ -e /run/downloaded ]; do /bin/sleep 1; done
esac
exec /usr/bin/restic.real "$@"
`

func TestVolumeRecovery_SparesAServerThatReturnsDuringTheDownload(t *testing.T) {
	s := newRecoveringBank(t, "true")
	s.Node2.wrapRestic(holdDownloads)

	s.Node1.PowerOff()
	time.Sleep(recoveryAfter)
	s.Node2.Until("test -e /run/downloading")

	s.PowerOn(s.Node1)
	s.Node2.Run("sleep 5; touch /run/downloaded")
	s.Node2.Until("journalctl -u kineshim-volumes -o cat", "no longer known to be down")
	s.requireNothingLost()
}

// holdSecondDownload is like holdDownloads, but only once another download is complete.
const holdSecondDownload = `#!/bin/sh
case " $* " in *" restore "*)
	if /usr/bin/find ` + storageDir + ` -name bank.db ! -path '*.partial/*' | /bin/grep -q .; then
		touch /run/downloading
		until [ -e /run/downloaded ]; do /bin/sleep 1; done
	fi
esac
exec /usr/bin/restic.real "$@"
`

// The cashiers stand for the web pod and the database pod of one Helm release.
func TestVolumeRecovery_OfAnApplicationWithTwoPods(t *testing.T) {
	s := newBank(t)
	s.joinInOneRelease()
	s.setUp()
	s.optIn(s.vault.name, s.books.name)
	s.storeReceipt(s.Node1, 1)
	s.storeReceipt(s.Node1, 2)
	s.Node2.wrapRestic(holdSecondDownload)

	const listPVs = "kubectl get pv -o jsonpath='{..metadata.uid} {..metadata.deletionTimestamp}' | xargs | grep ."
	original := s.Node2.Run(listPVs)
	loseUntilSecondDownload := func() time.Time {
		s.Node1.PowerOff()
		lost := time.Now()
		time.Sleep(recoveryAfter)
		s.Node2.Until("test -e /run/downloading")

		if got := s.Node2.Until(listPVs); got != original {
			t.Fatalf("between the downloads, the PVs are %s; want %s", got, original)
		}
		return lost
	}

	s.Logf("node1 returns between the downloads")
	loseUntilSecondDownload()
	s.PowerOn(s.Node1)
	s.AwaitNodes(s.Node1)
	s.Node2.Run("touch /run/downloaded")
	s.Node2.Until("journalctl -u kineshim-volumes -o cat", "no longer known to be down")
	s.requireNothingLost()

	s.Logf("node1 stays down")
	s.Node2.Run("rm /run/downloading /run/downloaded")
	s.Node2.Until("shimctl wait")
	s.Node1.Until(backUpNow)
	s.storeReceipt(s.Node1, 3)

	lost := loseUntilSecondDownload()
	s.Node2.Run("touch /run/downloaded")
	s.requireReceipts(s.Node2, "1 2")
	s.requireRecoveredInTime(lost)
	s.requireNoEmptyStart(s.Node2)

	dirs := []string{s.vault.dir(s.Node2), s.books.dir(s.Node2)}
	s.await("one alarm names both claims", func() string {
		time.Sleep(retryEvery)
		return problem(contains(s.inbox.last(alarm.LostWrites).Text, dirs))
	})
}

func TestVolumeRecovery_SparesAPlannedPoweroff(t *testing.T) {
	s := newRecoveringBank(t, "true")
	s.Node1.Run(detached + "--on-active=1 --timer-property=AccuracySec=1 poweroff")

	time.Sleep(recoveryAfter + time.Minute)
	s.awaitAlarm("wrong", healthcode.PodsPinned, "isn't recovered automatically: node1 was shut down on purpose")
	s.PowerOn(s.Node1)
	s.requireNothingLost()
}

func TestVolumeRecovery_OfAServerThatIsOnlyCutOff(t *testing.T) {
	s := newRecoveringBank(t, "true")
	pods := strings.Fields(s.Node1.Run("kubectl get pods -o jsonpath={..podIP}"))
	s.Node1.SetCable(false)
	s.awaitRecovered(time.Now())

	for _, address := range pods {
		s.Node1.Until("curl -sSf -m 5 'http://"+address+"/cgi-bin/put?3'", "stored")
	}
	s.Node1.SetCable(true)
	s.requireSetAside("1 2 3")
}

func TestVolumeRecovery_AfterAPowerCutOfBoth(t *testing.T) {
	s := newRecoveringBank(t, "true")
	for _, h := range []*Host{s.Witness, s.Node2, s.Node1} {
		h.PowerOff()
	}

	boot := time.Now()
	s.PowerOn(s.Witness, s.Node2)
	s.awaitRecovered(boot)

	s.PowerOn(s.Node1)
	s.requireSetAside("1 2")
}
