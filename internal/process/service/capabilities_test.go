package service

import (
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/testkit/testenv"
)

// roleEnv makes the test binary a service with an ambient capability; its value is what it does
// first.
const roleEnv = "AMBIENT_TEST_ROLE"

// report is what a child does in TestChildrenGetNoCapabilities.
func report(role string) {
	if role == "clear" {
		ClearAmbientCapabilities(slog.New(slog.NewTextHandler(os.Stdout, nil)))
	}
	if role == "limit" {
		err := Sandbox{NoNewPrivileges: "yes"}.LimitChildren()
		child, _ := exec.Command("grep", "NoNewPrivs", "/proc/self/status").Output()
		fmt.Print(string(child), err)
		return
	}
	own, _ := os.ReadFile("/proc/self/status")
	child, err := exec.Command("cat", "/proc/self/status").Output()
	fmt.Println(effective(string(own)), effective(string(child)), err)
}

func effective(status string) string {
	_, rest, _ := strings.Cut(status, "CapEff:\t")
	mask, _, _ := strings.Cut(rest, "\n")
	return strings.TrimLeft(mask, "0")
}

func TestChildrenGetNoCapabilities(t *testing.T) {
	testenv.PureGo(t)
	testenv.RootWith(t, testenv.NetAdmin)
	for role, want := range map[string]string{"keep": "1000 1000 <nil>\n", "clear": "1000  <nil>\n"} { // 1<<CAP_NET_ADMIN
		cmd := exec.Command("/proc/self/exe")
		cmd.Env = []string{"PATH=/usr/bin:/bin", roleEnv + "=" + role}
		cmd.Dir = "/"
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Credential: &syscall.Credential{Uid: 65534, Gid: 65534}, AmbientCaps: []uintptr{unix.CAP_NET_ADMIN},
		}
		out, err := cmd.CombinedOutput()
		if err != nil || string(out) != want {
			t.Errorf("%s: %q, %v; want %q", role, out, err, want)
		}
	}
}

func TestSandbox_LimitChildren(t *testing.T) {
	testenv.PureGo(t)
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), roleEnv+"=limit")
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != "NoNewPrivs:\t1\n<nil>" {
		t.Errorf("%q, %v", out, err)
	}
}
