package site

import (
	"strings"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// joinCommand returns the join command in the output of a replace command.
func joinCommand(t *testing.T, output string) string {
	t.Helper()
	commands := JoinCommands(output)
	if len(commands) != 1 {
		t.Fatalf("replace has printed %d join commands", len(commands))
	}
	return commands[0]
}

// refuses requires that the command fails, with the text in its output.
func refuses(t *testing.T, h *Host, command, text string) {
	t.Helper()
	if out, code := h.Try(command); code == 0 || !strings.Contains(out, text) {
		t.Fatalf("exit code %d, want a failure with %q", code, text)
	}
}

// All three machines are replaced under a running Kubernetes: the witness, the standby at a new
// address, and the primary after it has failed.
func TestReplace_EachMachine(t *testing.T) {
	page := ReadPage(t, "docs/operate/replace.md")
	s := NewFrom(t, K3s)
	s.Node1.Deploy()

	s.Witness.Reinstall()
	Wait(s.Witness.Install("raftwitness"))
	s.Node2.AwaitCondition(healthcode.MemberUnreachable, s.Witness.Name, health.Failing)
	s.Witness.Run(joinCommand(t, s.Node2.Run(page.Command("witness replace"))))
	s.Primary()

	replaceServer := func(name string, survivor, machine *Host) {
		t.Helper()
		named := func(fragment string) string { return strings.ReplaceAll(page.Command(fragment), "node2", name) }
		Wait(machine.Install("kineshim"))
		replaced := survivor.Until(named("node replace")) // it refuses a server that was heard seconds ago
		machine.Run(joinCommand(t, replaced), "k3s is configured")
		machine.RequireArmed()
		survivor.Until(named("delete node"))
		machine.Run(page.Command("install-command"))
		s.AwaitNodes(machine)
		machine.CheckApplication()
	}
	const process = "systemctl show -p MainPID kineshim"
	before := s.Node1.Run(process)
	s.Node2.PowerOff()
	s.PowerOn(s.Spare)
	replaceServer("node2", s.Node1, s.Spare)
	// node1 follows the new address without a restart: as a standby, and with its load balancer.
	s.Spare.Run("shimctl promote node2 && shimctl wait && shimctl promote node1 && shimctl wait")
	s.Node1.Run("systemctl stop k3s")
	s.Spare.Until("k3s kubectl --server https://"+VIP+":7443 get nodes", "spare")
	s.Node1.Run(process, before)

	s.Node1.Reinstall()
	s.Spare.AwaitStatus("it has taken over", func(st Status) bool { return st.Serving && st.Primary == "node2" })
	replaceServer("node1", s.Spare, s.Node1)
	s.Node1.Run("shimctl promote node1 && shimctl wait && test ! -e node1.json")
	page.RequireAllUsed("shimctl volumes") // see TestVolumeBackup
}

// Members are replaced without new disks: after a restart and a renewal of the CA, at a new address,
// with files, and after serve --alone.
func TestReplace_KeepsMachinesAndData(t *testing.T) {
	page, emergency := ReadPage(t, "docs/operate/replace.md"), ReadPage(t, "docs/recover/emergency.md")
	withFile := ReadSection(t, "docs/reference/manual-setup.md", "Replace a member with a file")
	s := New(t, WithPostgres)
	s.InstallPackages()
	s.CreateCluster("")
	s.PowerOn(s.Spare)
	Wait(s.Spare.Install("raftwitness"))

	join := joinCommand(t, s.Node1.Run(page.Command("witness replace")+" --yes"))
	s.Node1.Run("shimctl certificates renew && systemctl restart kineshim")

	// The renewal disconnects the standby, so the restart may or may not have switched over.
	s.Node1.Until("shimctl promote node2 || true", "node2 is already the primary")

	// A token works only while its issuer is the primary.
	s.Spare.Until("! "+join, "node2 is the primary now")
	s.Node1.Until("shimctl promote node1")
	s.Spare.Until(join+" --dry-run", "would accept this machine")
	s.Spare.Run(join)
	s.Primary()
	refuses(t, s.Witness, join, "already used by spare")
	s.Node2.Run("cat /var/lib/kineshim/moved-members.json", s.Spare.Address)

	s.Node2.Run("systemctl stop kineshim && rm -r /var/lib/kineshim/raft && systemctl start kineshim")
	s.Node2.Until("shimctl status || true", "node2 is no longer a member")
	join = joinCommand(t, s.Node2.Run(page.Command("node replace")))
	refuses(t, s.Node1, join, "this token is for node2")
	s.Node2.Run(join, "Its data are kept", "Automatic failover is armed")
	s.Node2.Run(join, "already")

	for _, m := range []struct {
		host                  *Host
		command, file, script string
	}{
		{s.Node2, "shimctl node replace node2 --yes", "node2.json", withFile.Command("kineshim join node2.json")},
		{s.Spare, "shimctl witness replace --yes", "witness.json", withFile.Command("raftwitness join witness.json")},
	} {
		join = joinCommand(t, s.Node1.Run(m.command+" --out "+m.file))
		m.host.startWithInput("cat >"+m.file, s.Node1.Run("cat "+m.file), nil)()
		m.host.Run(m.script)
		s.Primary()
		refuses(t, m.host, join, "has already joined")
	}
	withFile.RequireAllUsed()

	s.Node2.Run("shimctl promote node2 && shimctl wait")
	s.Node1.PowerOff()
	s.Spare.PowerOff()
	s.Node2.Until("echo serve alone | shimctl serve --alone --force")
	s.Witness.Run(joinCommand(t, s.Node2.Until(emergency.Command("witness replace"))))
	join = joinCommand(t, s.Node2.Until(emergency.Command("node replace")))
	s.PowerOn(s.Node1)
	s.Node1.Until("shimctl status || true", "node1 has probably been replaced")
	s.Node1.Run(join, "Automatic failover is armed")
	s.Node1.Run("shimctl promote node1 && shimctl wait && shimctl history")
}
