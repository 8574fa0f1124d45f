package longhorn

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/testkit/k3stest"
	"kineshim/testkit/testenv"
)

func chattr(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(testenv.Program(t, "chattr"), args...).CombinedOutput(); err != nil {
		t.Skipf("needs a temporary directory with the attribute S, as on ext4: %s", out)
	}
}

// useDiskWithAttributes must precede the test's first temporary directory.
func useDiskWithAttributes(t *testing.T) {
	t.Helper()
	t.Setenv("TMPDIR", "/var/tmp") // /tmp may be a tmpfs, which lacks the attribute S
	chattr(t, "+S", t.TempDir())
}

func (c *cluster) addDisk(node, path string) {
	c.merge(lhNodes, node, `{"spec": {"disks": {%q: {"path": %[1]q, "diskType": "filesystem"}}}}`, path)
}

// withoutSync asks lsattr which files and directories below dir lack the attribute S.
func withoutSync(t *testing.T, dir string) (paths []string) {
	t.Helper()
	k3stest.Must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		out, err := exec.Command(testenv.Program(t, "lsattr"), "-d", path).Output()
		if attributes, _, _ := strings.Cut(string(out), " "); !strings.Contains(attributes, "S") {
			paths = append(paths, path)
		}
		return err
	}))
	return paths
}

func TestDisks_RemedyCoversExistingAndNewFiles(t *testing.T) {
	useDiskWithAttributes(t)
	const disk = "/mnt/Bob's $(disk) *"
	c := newLonghorn(t)
	c.addDisk("node1", disk+"/")
	c.addDisk("node2", "/mnt/only-there")
	c.merge(lhNodes, "node1", `{"spec": {"disks": {"raw": {"path": "/dev/nvme1n1", "diskType": "block"}}}}`)
	c.write(disk+"/replicas/pvc-1-a/volume-head-000.img", "data")
	c.write(disk+"/longhorn-disk.cfg", "{}")
	dir := filepath.Join(c.root, disk, "replicas")

	found := c.expectWarnings("warn on 3 of its files // chattr -R +S")
	if got := withoutSync(t, dir); len(got) != 3 {
		t.Fatalf("after the check, only %q lack the attribute", got)
	}

	c.follow(found)
	c.write(disk+"/replicas/pvc-2-b/volume-head-000.img", "data")
	doctortest.Expect(t, Check(t.Context(), c.root), "ok by force", "ok are synchronous", "ok settings", "ok volumes")
	if got := withoutSync(t, dir); len(got) > 0 {
		t.Errorf("%q lack the attribute", got)
	}

	for _, name := range []string{"", "pvc-1-a", "pvc-1-a/volume-head-000.img"} {
		chattr(t, "-S", filepath.Join(dir, name))
		c.follow(c.expectWarnings("warn on 1 of its files"))
		c.expectWarnings()
	}
}

func TestDisks_RemedyFollowsALinkToTheReplicas(t *testing.T) {
	useDiskWithAttributes(t)
	c := newLonghorn(t)
	c.addDisk("node1", "/disk")
	c.write("/disk/longhorn-disk.cfg", "{}")
	c.write("/elsewhere/pvc-1-a/volume-head-000.img", "data")
	k3stest.Must(t, os.Symlink("../elsewhere", filepath.Join(c.root, "disk/replicas")))

	c.follow(c.expectWarnings("warn on 3 of its files"))
	c.expectWarnings()
}

func TestDisks_UnknownIsNoPass(t *testing.T) {
	c := newLonghorn(t)
	c.addDisk("node1", "/disk")
	c.expectWarnings("warn doesn't exist // mount that disk")

	c.write("/disk/longhorn-disk.cfg", "{}")
	k3stest.Must(t, os.Symlink("/proc/self/fdinfo", filepath.Join(c.root, "disk/replicas")))
	c.expectWarnings("warn has no attribute S // ext4 or XFS")
}

func TestDisks_ServerWithoutLonghorn(t *testing.T) {
	c := newLonghorn(t)
	c.change(func() { delete(c.objects[lhNodes], "node1") })
	c.expectWarnings()

	c.write(k3sConfig, "node-name: renamed")
	c.expectWarnings("warn can't check the forced detach", "warn can't check Longhorn's disks")
}

func TestChattrCommand_HasNoLineBreak(t *testing.T) {
	if got := chattrCommand("/disk\nreboot"); strings.Contains(got, "reboot") {
		t.Errorf("chattrCommand() = %q, want no path", got)
	}
}
