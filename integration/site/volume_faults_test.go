package site

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// watchFreezer defines frozen, which starts no process, so that it sees even a short pause.
const watchFreezer = `frozen() {
		for f in /sys/fs/cgroup/kubepods/*/pod*/cgroup.freeze; do read -r v <$f; [ $v = 0 ] || return 0; done; false
	}; `

// signalInPause signals all of the unit's processes while a pod is frozen. It fails if it was too late.
const signalInPause = watchFreezer + hourPasses + `systemctl start kineshim-volumes
	renice -n -15 $$ >/dev/null; unit=/sys/fs/cgroup/system.slice/kineshim-volumes.service
	until frozen; do test -e $unit; read -rt 0.002 || true; done < <(sleep 180 2>&-)
	mapfile -t pids <$unit/cgroup.procs; kill -STOP ${pids[@]} || true
	sleep 0.2; frozen || { kill -CONT ${pids[@]}; false; }
	kill -%s ${pids[@]} || true`

// thawsInTime allows for the time that signalInPause has taken.
const thawsInTime = `time timeout 9.7 bash -c '` + watchFreezer + `while frozen; do sleep 0.05; done'`

// seeded returns a generator whose seed is SEED, or a random one.
func seeded(t *testing.T) *rand.Rand {
	seed, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	t.Logf("SEED=%d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

func TestVolumeBackup_SurvivesKills(t *testing.T) {
	s := newBank(t)
	s.setUp()
	random := seeded(t)
	s.killBackups(random)
	s.killRestores(random)
}

func (s *bank) killBackups(random *rand.Rand) {
	h := s.Node1
	for _, signal := range []string{"KILL", "STOP"} {
		h.Until(fmt.Sprintf(signalInPause, signal))
		h.Run(thawsInTime)
		s.awaitCashiers(h)
	}
	h.Run("systemctl kill -s CONT kineshim-volumes; "+runUnit+"; shimctl volumes", "the pause ended")
	s.auditBackup(h, s.vault)
	s.auditBackup(h, s.books)

	began := time.Now()
	h.Run(hourPasses + runUnit)
	whole := time.Since(began).Seconds()
	kills := []string{"systemctl kill -s KILL kineshim-volumes", "systemctl stop kineshim-volumes",
		"kill -KILL $(pgrep -P $(systemctl show --value -p MainPID kineshim-volumes) restic)"}
	for i := range 6 {
		h.Run(hourPasses + fmt.Sprintf("systemctl start kineshim-volumes; sleep %.2f", random.Float64()*whole))
		h.Try(kills[i%len(kills)]) // it may have finished
		h.Run(thawsInTime)
		s.awaitCashiers(h)
		s.auditBackup(h, s.vault)
		s.auditBackup(h, s.books)
	}
	s.backUp(h, hourPasses+runUnit)
	s.makePrimary(h)
	h.Run("shimctl volumes check", "no damage, and expired backups are deleted")
	h.Run(`test -z "$(find /var/lib/kineshim-volumes/work -size +100k)"`)
}

// killRestore kills a restore some time after it has printed a text.
const killRestore = `exec 3< <(exec %s 2>&1); pid=$!
	while read -r line <&3 && echo "$line" && [[ $line != *%q* ]]; do :; done
	sleep %.3f; kill -KILL $pid || true; cat <&3; kubectl get pvc,pods`

// killRestores moves the volumes between two running servers, and then restores them in place.
func (s *bank) killRestores(random *rand.Rand) {
	const restore = "shimctl volumes restore default/vault default/books --yes"
	s.Node1.Run("systemd-run -u volumes -p StandardOutput=file:/root/volumes kubectl get pv --watch")
	from := s.Node1
	for round, to := range []*Host{s.Node2, s.Node1, s.Node1} {
		mark := fmt.Sprint("round-", round)
		from.Run("touch " + s.vault.dir(from) + "/" + mark + " " + s.books.dir(from) + "/" + mark)
		for _, point := range []struct {
			after   string
			seconds float64
		}{{"", 2}, {"manifests", 0.1}, {"Stopping pod", 1}, {"manifests", 0.5}} {
			to.Run(fmt.Sprintf(killRestore, restore, point.after, random.Float64()*point.seconds))
		}
		s.restore(to, restore)
		s.other(to).Run(runUnit + "; ! pgrep sqlite3")
		for _, c := range s.cashiers() {
			from.Run("ls " + storageDir + "/*_" + c.name + ".replaced-*/" + mark)
		}
		from = to
	}
	s.backUp(from, hourPasses+runUnit)
	// That is the state in which the provisioner deletes a volume's directory.
	s.Node1.Run("systemctl is-active volumes; grep -c Retain volumes; ! grep -E 'Delete +(Released|Failed)' volumes")
	s.awaitHealthy()
}

func TestVolumeBackup_ReportsFailures(t *testing.T) {
	s := newBank(t)
	h := s.Node1
	s.setUp()

	h.Run("apt-get remove -y -qq restic >/dev/null")
	s.awaitFailure("install the package restic")
	h.Run("shimctl backup now; shimctl backup verify", "Verified")
	s.fixAndRetry(ReadPage(t, volumesPage).Command("install restic"))

	s.Logf("the destination hangs")
	h.Run("apt-get install -y -qq bindfs &>/dev/null; systemd-run -u nas bindfs -f -o nonempty /lab/nas /mnt/nas")
	h.Until("findmnt -t fuse /mnt/nas")
	h.Run("systemctl kill -s STOP nas")
	s.awaitFailure("has not responded")
	s.fixAndRetry("systemctl kill -s CONT nas")

	s.Logf("the destination is full")
	h.Run(`cp -a /mnt/nas saved; mount -t tmpfs -o size=200m small /mnt/nas; cp -a saved/. /mnt/nas
		! cat /dev/zero >/mnt/nas/ballast; truncate -s -20K /mnt/nas/ballast`)
	s.awaitFailure("no space left")
	s.auditBackup(h, s.vault)
	s.fixAndRetry("rm /mnt/nas/ballast")
	s.makePrimary(h)
	h.Run("shimctl volumes check", "no damage")
}

// awaitFailure waits until node2's status says why node1's next backup has failed.
func (s *bank) awaitFailure(cause string) {
	s.t.Helper()
	s.Node1.Run(hourPasses + "systemctl start kineshim-volumes")
	s.Node2.Until("shimctl status || true", string(healthcode.VolumeBackupFailed), cause)
	s.awaitCashiers(s.Node1)
	s.Node1.Put("still", "writable")
}

func (s *bank) fixAndRetry(fix string) {
	s.t.Helper()
	advice := s.awaitCondition(healthcode.VolumeBackupFailed, s.Node1, health.Failing)
	s.Node1.Run(fix)
	s.backUp(s.Node1, s.printed(advice, `sudo shimctl .*`))
	s.awaitCondition(healthcode.VolumeBackupFailed, s.Node1, health.OK)
}
