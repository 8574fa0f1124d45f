package site

import (
	"strings"
	"testing"

	"kineshim/internal/health/healthcode"
)

const (
	createOddFiles = `mkdir odd; cd odd; echo secret >'a key'; chown 1234:5678 . 'a key'; chmod 2750 .; chmod 4640 'a key'
		ln 'a key' hard; ln -s /etc/hostname out; mkfifo pipe; setfattr -n user.color -v blue 'a key'`
	describeOddFiles = `stat -c '%a %u:%g' .; cd odd; stat -c '%N %F %a %u:%g %h %y' . *; getfattr -d hard; cat hard`
)

func TestVolumeBackup_SurvivesTheLossOfAServer(t *testing.T) {
	page := ReadSection(t, "docs/recover/restore.md", "Restore a volume")
	s := newBank(t)
	s.Node1.Run("cd " + s.vault.dir(s.Node1) + "; " + createOddFiles)
	odd := s.Node1.Run("cd " + s.vault.dir(s.Node1) + "; " + describeOddFiles)
	s.awaitHealthy()
	s.setUp()
	s.Node1.Run("for dir in " + storageDir + "/*; do touch $dir/not-backed-up; done")
	beforeTheLoss := s.Node1.now()

	s.Node1.PowerOff()
	restore := page.Command("--server node1")
	s.Node2.Until("shimctl status || true", string(healthcode.PodsPinned), restore)
	refuses(t, s.Node2, restore+" --yes", "shimctl node off node1")
	s.Node2.Run("test ! -e " + s.vault.dir(s.Node2))
	s.Node2.Run(answer("node1 is off", page.Command("node off")))
	s.restore(s.Node2, restore)
	s.Node2.Run("cd "+s.vault.dir(s.Node2)+"; "+describeOddFiles, odd)
	s.Node2.Run("for dir in " + storageDir + "/*; do touch $dir/moved; done; " + hourPasses + runUnit)

	s.Logf("the server returns")
	s.PowerOn(s.Node1)
	s.AwaitNodes(s.Node1)
	s.requireOldCopyIsInert()
	s.awaitCashiers(s.Node2)
	s.awaitHealthy()

	s.goBack(beforeTheLoss)
	s.replaceNode2()

	s.Logf("a volume goes back to a backup from its first server")
	ofVault := strings.NewReplacer("shop/data", s.vault.claim()).Replace
	s.restore(s.Node2, beforeTheLoss(ofVault(page.Command("--at"))))
	s.Node2.Run("test ! -e " + s.vault.dir(s.Node2) + "/moved")
	s.Node2.Run(answer("skip the backup", ofVault(page.Command("volumes release"))), "Released")
	s.awaitCashiers(s.Node2)
	page.RequireAllUsed()
}

// requireOldCopyIsInert requires that node1 still has its files, but neither uses them nor backs them up.
func (s *bank) requireOldCopyIsInert() {
	s.t.Helper()
	s.Node1.Run(hourPasses + runUnit + "; ! pgrep sqlite3")
	s.Node1.Try(backUpNow)
	for _, c := range s.cashiers() {
		s.Node1.Run("ls " + storageDir + "/*_" + c.name + ".replaced-*/{bank.db,not-backed-up}")
		s.auditBackup(s.Node1, c)
		s.Node1.Run("test -e copy/moved")
	}
}

// goBack restores the datastore to a moment at which the claims were bound to node1.
func (s *bank) goBack(then func(string) string) {
	page := ReadSection(s.t, "docs/recover/restore.md", "Go back to a moment")
	s.makePrimary(s.Node2)
	s.Node2.Run("for dir in " + storageDir + "/*; do touch $dir/latest; done")
	Wait(s.Node1.Start(page.Command("stop k3s")), s.Node2.Start(page.Command("stop k3s")))
	warnings := s.Node2.Run(answer("replace all keys", then(page.Command(`restore --at "`))), "Restored")
	s.Node1.Run(page.Command("k3s repair"))
	Wait(s.Node1.Start(page.Command("start k3s")), s.Node2.Start(page.Command("start k3s")))
	s.AwaitNodes(s.Servers()...)
	s.requireBlocked(s.Node1)
	s.requireOldCopyIsInert()
	for release := range strings.Lines(s.printed(warnings, `sudo shimctl volumes release.*`)) {
		s.Node2.Run(answer("skip the backup", release), "Released")
	}
	s.awaitCashiers(s.Node2)
	s.Node2.Run("ls " + s.vault.dir(s.Node2) + "/latest " + s.books.dir(s.Node2) + "/latest")
	s.backUp(s.Node2, hourPasses+runUnit)
}

// replaceNode2 destroys the server that has the volumes, and gives its name to a new one.
func (s *bank) replaceNode2() {
	page := ReadPage(s.t, "docs/operate/replace.md")
	h := s.Node2
	s.makePrimary(s.Node1)
	h.Reinstall()
	Wait(h.Install("kineshim"))
	h.Run(joinCommand(s.t, s.Node1.Until(page.Command("node replace"))), "Automatic failover is armed")
	Wait(h.equip())
	s.Node1.Until(page.Command("delete node"))
	h.Run(page.Command("install-command"))
	s.AwaitNodes(h)
	s.requireBlocked(h)
	refuses(s.t, h, backUpNow, "shimctl volumes restore")
	s.restore(h, page.Command("volumes restore"))
	s.backUp(h, hourPasses+runUnit)
	s.restartK3sAfterRenewal(s.Node1)
	s.awaitHealthy()
}

func TestVolumeBackup_SurvivesTheLossOfAllMachines(t *testing.T) {
	const list = ` -printf '%p %s %C@\n' | sort | sha256sum`
	page := ReadSection(t, "docs/recover/restore.md", "Recover on new machines")
	s := newBank(t)
	h := s.Node1
	s.setUp()
	h.Run("shimctl backup now")
	repository := h.Run("ls -d /lab/nas/kineshim/volumes/*")

	s.loseAllMachines()
	everything := h.Run("find /lab/nas/kineshim" + list)
	old := h.Run("find " + repository + list)
	s.recoverFromKey(page, " --rehearsal")
	s.requireRehearsal()
	h.Run(hourPasses + runUnit)
	h.Try(backUpNow)
	h.Try("shimctl volumes check")
	h.Run("find /lab/nas/kineshim"+list, everything)

	s.loseAllMachines()
	s.recoverFromKey(page, "")
	s.AwaitNodes(s.Servers()...)
	s.requireBlocked(h)
	h.Run(runUnit+"; shimctl volumes", "shimctl volumes restore")
	s.restore(h, page.Command("volumes restore"))
	s.backUp(h, hourPasses+runUnit)
	s.makePrimary(h)
	h.Run("shimctl volumes check", "no damage")
	h.Run("find "+repository+list, old)
	s.awaitHealthy()
}

func (s *bank) loseAllMachines() {
	for _, h := range []*Host{s.Node1, s.Node2, s.Witness} {
		h.Reinstall()
	}
	s.InstallPackages()
	Wait(s.Node1.equip(), s.Node2.equip())
}

func (s *bank) recoverFromKey(page *Page, initFlags string) {
	s.Node1.Write("/root/recovery-key", s.recoveryKey+"\n")
	s.Join(s.Node1.Run(page.Command("init --from") + initFlags))
	for _, h := range s.Servers() {
		h.Run(page.Command("install-command"))
	}
}

// requireRehearsal requires that the objects and the volumes' files are there, and that nothing runs, or asks to.
func (s *bank) requireRehearsal() {
	const from = " --from /mnt/nas/kineshim --recovery-key-file /root/recovery-key"
	h := s.Node1
	h.Until("kubectl get deployment vault")
	refuses(s.t, h, "shimctl volumes restore --yes --server node1"+from, "--to")
	refuses(s.t, h, "shimctl backup setup /mnt/nas/kineshim --recovery-key-file /root/recovery-key", "is a rehearsal")
	h.Run("shimctl volumes restore " + s.vault.claim() + " --to /root/copy" + from + "; " + audit("/root/copy"))

	for _, server := range s.Servers() {
		server.Run("shimctl k3s configure && systemctl restart k3s")
		server.Run("systemctl start --wait kineshim-images kineshim-checks")
	}
	h.Until(`kubectl get nodes --no-headers | grep -c NotReady`, "2")
	for _, server := range s.Servers() {
		server.Run("! pgrep 'kubelet|containerd|sqlite3'")
		server.Run("shimctl wait --for healthy")
		server.Run("shimctl status --wide | tee /dev/stderr | { ! grep -i 'disable-agent'; }")
	}
}
