package doctor

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/cmd/shimctl/doctor/doctortest"
	"kineshim/restarts"
	"kineshim/testkit/k3stest"
	"kineshim/testkit/testenv"
)

const (
	aptDaily  = "APT::Periodic::Unattended-Upgrade \"1\";\n"
	aptReboot = "Unattended-Upgrade::Automatic-Reboot \"true\";\n"

	rebootsTwice, rebootsOnce = "warn both could be down", "ok doesn't reboot"
)

// newAptRoot returns the root of a server that has opted into reboots. The real apt-config reads its files.
func newAptRoot(t *testing.T, config string) string {
	t.Helper()
	root := t.TempDir()
	k3stest.WriteFiles(t, root, map[string]string{
		restarts.AllowRebootFile: "\n", "apt.conf": `Dir::Etc "` + root + `/etc/apt";`,
		"etc/apt/apt.conf.d/50unattended-upgrades": config,
	})
	for name, program := range map[string]string{"apt-config": "apt-config", "tee": "tee", "unattended-upgrade": "true"} {
		k3stest.Must(t, os.Symlink(testenv.Program(t, program), filepath.Join(root, name)))
	}

	t.Setenv("APT_CONFIG", filepath.Join(root, "apt.conf"))
	t.Setenv("PATH", root)
	return root
}

func TestCheckReboots_ReadsAptConfiguration(t *testing.T) {
	for name, c := range map[string]struct{ config, want string }{
		"default":       {aptDaily + "//" + aptReboot, rebootsOnce},
		"enabled":       {aptDaily + aptReboot, rebootsTwice},
		"nested":        {aptDaily + "unattended-upgrade {\r\n automatic-reboot \"yes\";\r\n};\r\n", rebootsTwice},
		"cleared":       {aptDaily + aptReboot + "#clear Unattended-Upgrade;\n", rebootsOnce},
		"not scheduled": {aptReboot, rebootsOnce},
		"job disabled":  {aptDaily + aptReboot + `APT::Periodic::Enable "0";`, rebootsOnce},
		"invalid":       {`a "b" c`, "warn can't check"},
	} {
		t.Run(name, func(t *testing.T) {
			doctortest.Expect(t, checkReboots(t.Context(), newAptRoot(t, c.config)), c.want)
		})
	}
}

func TestCheckReboots_NeedsOptInAndPackage(t *testing.T) {
	for removed, want := range map[string][]string{restarts.AllowRebootFile: nil, "unattended-upgrade": {rebootsOnce}} {
		t.Run(removed, func(t *testing.T) {
			root := newAptRoot(t, aptDaily+aptReboot)
			k3stest.Must(t, os.Remove(filepath.Join(root, removed)))
			doctortest.Expect(t, checkReboots(t.Context(), root), want...)
		})
	}
}

func TestCheckReboots_RemedyWorks(t *testing.T) {
	root := newAptRoot(t, aptDaily+aptReboot)
	remedy := checkReboots(t.Context(), root)[0].Do[0]

	remedy = strings.NewReplacer("sudo ", "", "/etc/", root+"/etc/").Replace(remedy)
	k3stest.Must(t, exec.Command("/bin/sh", "-c", remedy).Run())
	doctortest.Expect(t, checkReboots(t.Context(), root), rebootsOnce)
}
