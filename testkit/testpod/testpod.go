// Package testpod runs processes in real cgroups that are named as the kubelet names a pod's.
package testpod

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"kineshim/testkit/testenv"
)

// The kubelet's layouts. UID stands for the pod's UID, and U_ID for the same with underscores.
const (
	Cgroupfs          = "kubepods/besteffort/podUID"
	Systemd           = "kubepods.slice/kubepods-burstable.slice/kubepods-burstable-podU_ID.slice"
	SystemdGuaranteed = "kubepods.slice/kubepods-podU_ID.slice"
)

// Hierarchies returns the mounted hierarchies that have a freezer: at least one.
func Hierarchies(t testing.TB) (roots []string) {
	t.Helper()
	testenv.RootWith(t, testenv.SysAdmin)
	for _, root := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified", "/sys/fs/cgroup/freezer"} {
		if f, err := os.OpenFile(root+"/cgroup.procs", os.O_WRONLY, 0); err == nil {
			f.Close()
			roots = append(roots, root)
		}
	}
	if len(roots) == 0 {
		testenv.Lacks(t, "writable cgroups")
	}
	return roots
}

// Pod is a cgroup with one container's cgroup in it. Both are removed when the test ends.
type Pod struct {
	UID, Dir string

	t                     testing.TB
	control, freeze, thaw string
}

// New creates a pod without processes.
func New(t testing.TB, hierarchy, layout string) *Pod {
	t.Helper()
	id := strings.ToLower(rand.Text())
	p := &Pod{t: t, UID: "0-" + id, control: "/cgroup.freeze", freeze: "1", thaw: "0"}
	if filepath.Base(hierarchy) == "freezer" {
		p.control, p.freeze, p.thaw = "/freezer.state", "FROZEN", "THAWED"
	}
	p.Dir = filepath.Join(hierarchy, "testpod-"+id, strings.NewReplacer("UID", p.UID, "U_ID", "0_"+id).Replace(layout))
	p.must(os.MkdirAll(p.Dir+"/container", 0o755))
	t.Cleanup(func() {
		for dir := p.Dir + "/container"; dir != hierarchy; dir = filepath.Dir(dir) {
			testenv.Eventually(t, "remove the cgroup", func() error { return os.Remove(dir) })
		}
	})
	return p
}

// Start runs cmd in the pod until the test ends.
func (p *Pod) Start(cmd *exec.Cmd) {
	p.t.Helper()
	p.must(cmd.Start())
	p.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		p.Thaw()
		_ = cmd.Wait()
	})
	p.must(os.WriteFile(p.Dir+"/container/cgroup.procs", []byte(strconv.Itoa(cmd.Process.Pid)), 0))
}

// Freeze asks the kernel to freeze the pod.
func (p *Pod) Freeze() { p.must(os.WriteFile(p.Dir+p.control, []byte(p.freeze), 0)) }

// Thaw lets the pod run.
func (p *Pod) Thaw() { p.must(os.WriteFile(p.Dir+p.control, []byte(p.thaw), 0)) }

// Thawed reports that the pod is neither frozen nor freezing.
func (p *Pod) Thawed() bool {
	state, err := os.ReadFile(p.Dir + p.control)
	p.must(err)
	return strings.TrimSpace(string(state)) == p.thaw
}

func (p *Pod) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}
