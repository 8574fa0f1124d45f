package doctor

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/restarts"
	"kineshim/testkit/k3stest"
	"kineshim/testkit/testenv"
)

const (
	aptDaily  = "APT::Periodic::Unattended-Upgrade \"1\";\n"
	aptReboot = "Unattended-Upgrade::Automatic-Reboot \"true\";\n"

	dnfConfig = "etc/dnf/automatic.conf"
	dnfTimers = "etc/systemd/system/timers.target.wants/"

	aptWarning, dnfWarning = "warn unattended-upgrades reboots", "warn dnf-automatic reboots"
	noOtherReboots         = "ok don't reboot"
)

// newAptRoot returns the root of a server that has opted into reboots. The real apt-config reads its files.
func newAptRoot(t *testing.T, config string) string {
	t.Helper()
	root := t.TempDir()
	k3stest.WriteFiles(t, root, map[string]string{
		restarts.AllowRebootFile: "\n", "apt.conf": `Dir::Etc "` + root + `/etc/apt";`,
		"etc/apt/apt.conf.d/50unattended-upgrades": config, "usr/bin/unattended-upgrade": "\n",
	})
	testenv.Program(t, "apt-config")

	t.Setenv("APT_CONFIG", filepath.Join(root, "apt.conf"))
	return root
}

func TestCheckReboots_ReadsAptConfiguration(t *testing.T) {
	for name, c := range map[string]struct{ config, want string }{
		"default":       {aptDaily + "//" + aptReboot, noOtherReboots},
		"enabled":       {aptDaily + aptReboot, aptWarning},
		"nested":        {aptDaily + "unattended-upgrade {\r\n automatic-reboot \"yes\";\r\n};\r\n", aptWarning},
		"cleared":       {aptDaily + aptReboot + "#clear Unattended-Upgrade;\n", noOtherReboots},
		"not scheduled": {aptReboot, noOtherReboots},
		"job disabled":  {aptDaily + aptReboot + `APT::Periodic::Enable "0";`, noOtherReboots},
		"invalid":       {`a "b" c`, "warn can't check"},
	} {
		t.Run(name, func(t *testing.T) {
			doctortest.Expect(t, checkReboots(t.Context(), newAptRoot(t, c.config)), c.want)
		})
	}
}

func TestCheckReboots_NeedsThePackageButNoWindow(t *testing.T) {
	for removed, want := range map[string]string{
		restarts.AllowRebootFile:     aptWarning,
		"usr/bin/unattended-upgrade": noOtherReboots,
	} {
		t.Run(removed, func(t *testing.T) {
			root := newAptRoot(t, aptDaily+aptReboot)
			k3stest.Must(t, os.Remove(filepath.Join(root, removed)))
			doctortest.Expect(t, checkReboots(t.Context(), root), want)
		})
	}
}

func TestCheckReboots_IsQuietByDefault(t *testing.T) {
	root := newAptRoot(t, aptDaily+"//"+aptReboot)
	k3stest.Must(t, os.Remove(filepath.Join(root, restarts.AllowRebootFile)))

	doctortest.Expect(t, checkReboots(t.Context(), root))
	doctortest.Expect(t, checkReboots(t.Context(), t.TempDir()))
}

func TestCheckReboots_ReadsDnfConfiguration(t *testing.T) {
	const applies, reboots = "[commands]\napply_updates = True\n", "reboot = when-needed\n"
	for name, c := range map[string]struct {
		timer, config string
		warns         bool
	}{
		"enabled":           {"dnf-automatic", applies + reboots, true},
		"dnf 5":             {"dnf5-automatic", applies + "reboot=when-changed\r\n", true},
		"timer installs":    {"dnf-automatic-install", "[commands]\napply_updates = no\n" + reboots, true},
		"default":           {"dnf-automatic-install", applies + "reboot = never\nreboot_command = reboot\n", false},
		"commented out":     {"dnf-automatic", applies + "# " + reboots, false},
		"other section":     {"dnf-automatic", applies + "[base]\n" + reboots, false},
		"installs nothing":  {"dnf-automatic", "[commands]\n" + reboots, false},
		"timer only checks": {"dnf-automatic-notifyonly", applies + reboots, false},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			k3stest.WriteFiles(t, root, map[string]string{dnfTimers + c.timer + ".timer": "\n", dnfConfig: c.config})

			if c.warns {
				doctortest.Expect(t, checkReboots(t.Context(), root), dnfWarning)
				followRebootRemedy(t, root)
			}
			doctortest.Expect(t, checkReboots(t.Context(), root))
		})
	}
}

func TestCheckReboots_FindsKured(t *testing.T) {
	root := t.TempDir()
	k3stest.WriteFiles(t, root, map[string]string{"proc/1/comm": "systemd\n", "proc/20/comm": "kured-exporter\n"})
	doctortest.Expect(t, checkReboots(t.Context(), root))

	k3stest.WriteFiles(t, root, map[string]string{"proc/31/comm": "kured\n"})
	doctortest.Expect(t, checkReboots(t.Context(), root), "warn kured reboots // agents")
}

func TestCheckReboots_AptRemedyWorks(t *testing.T) {
	root := newAptRoot(t, aptDaily+aptReboot)
	followRebootRemedy(t, root)
	doctortest.Expect(t, checkReboots(t.Context(), root), noOtherReboots)
}

func followRebootRemedy(t *testing.T, root string) {
	t.Helper()
	remedy := checkReboots(t.Context(), root)[0].Remedy[0]
	remedy = strings.NewReplacer("sudo ", "", "/etc/", root+"/etc/").Replace(remedy)
	k3stest.Must(t, exec.Command("/bin/sh", "-c", remedy).Run())
}
