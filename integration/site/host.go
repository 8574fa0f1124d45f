package site

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"kineshim/integration/lab/testnet"
	"kineshim/testkit/program"
)

// Host is a machine that boots systemd.
type Host struct {
	Name, Address string

	site  *Site
	image Image
	dir   string
	// recordedNetwork is set by RecordNetworks.
	recordedNetwork string

	mu sync.Mutex // guards the fields below
	// boot is the parent of process 1; nil while the host is off.
	boot *program.Child
	// stopped is closed when the host has switched off.
	stopped             chan struct{}
	unplugged, powerCut bool
}

func (s *Site) newHost(name string, image Image) *Host {
	h := &Host{Name: name, Address: s.Net.Address(name), site: s, image: image, dir: filepath.Join(s.Net.Dir(), name)}
	s.must(h.newDisk())
	return h
}

const networkFormat = `[Match]
Name=eth0
[Network]
Address=%s/24
Gateway=` + router + `
DNS=` + router + `
MulticastDNS=yes
LinkLocalAddressing=no
`

// A host's CA bundle, and the router's certificate, from which update-ca-certificates rebuilds it.
const (
	trustedCAs = "/etc/ssl/certs/ca-certificates.crt"
	routerCA   = "/usr/local/share/ca-certificates/lab.crt"
)

// newDisk installs the image, with the host's name and address.
func (h *Host) newDisk() error {
	base := filepath.Join(h.site.files, "debian")
	layers := map[Image]string{Bare: base, WithPostgres: filepath.Join(h.site.files, "postgres") + ":" + base}
	cas, err := os.ReadFile(base + trustedCAs)
	err = errors.Join(err, os.RemoveAll(h.dir), os.MkdirAll(h.dir+"/work", 0o755), os.MkdirAll(h.dir+"/root", 0o755))
	for name, content := range map[string]string{
		"layers":            layers[h.image],
		"disk/etc/hostname": h.Name + "\n",
		"disk/etc/hosts":    fmt.Sprintf("127.0.0.1 localhost\n127.0.1.1 %s\n", h.Name),
		// containerd's shims ignore SIGTERM, which would delay each reboot by 90 s.
		"disk/etc/systemd/system.conf.d/lab.conf": "[Manager]\nDefaultTimeoutStopSec=10s\n",
		"disk/etc/systemd/network/eth0.network":   fmt.Sprintf(networkFormat, h.Address),
		"disk" + routerCA:                         string(h.site.ca),
		"disk" + trustedCAs:                       string(cas) + string(h.site.ca),
	} {
		path := filepath.Join(h.dir, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644))
	}
	if err != nil {
		return err
	}

	return os.Symlink("../run/systemd/resolve/stub-resolv.conf", h.dir+"/disk/etc/resolv.conf")
}

// trustRouter adds this site's certificate to a disk that another site has saved.
func (h *Host) trustRouter() error {
	disk := filepath.Join(h.dir, "disk")
	cas, err := os.ReadFile(disk + trustedCAs)
	if err != nil {
		return err
	}

	return errors.Join(
		os.WriteFile(disk+trustedCAs, append(cas, h.site.ca...), 0o644),
		os.WriteFile(disk+routerCA, h.site.ca, 0o644))
}

// PowerOn boots the hosts, and waits until their networks are up.
func (s *Site) PowerOn(hosts ...*Host) {
	s.t.Helper()
	for _, h := range hosts {
		s.must(h.switchOn())
	}
	for _, h := range hosts {
		h.awaitBoot()
	}
}

func (h *Host) switchOn() error {
	h.site.Logf("%s is switched on", h.Name)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopped, h.powerCut = make(chan struct{}), false
	cmd, err := h.start()
	if err == nil {
		go h.firmware(cmd)
	}
	return err
}

func (h *Host) awaitBoot() {
	h.site.t.Helper()
	h.until("systemctl is-active basic.target && ip route get " + router)
}

// start boots the host once. h.mu is held.
func (h *Host) start() (*exec.Cmd, error) {
	h.boot = nil
	net := h.site.Net
	cgroups, err := net.NewCgroups(h.Name)
	if err := errors.Join(err, net.Reset(h.Name), net.SetPort(h.Name, !h.unplugged),
		os.WriteFile(h.dir+"/cgroups", []byte(strings.Join(cgroups, "\n")+"\n"), 0o644)); err != nil {
		return nil, err
	}
	cmd := exec.Command(h.site.script(), "--boot", h.Name)
	boot, err := program.StartLogged(cmd, h.dir+"/console", func() error { return net.Enter(h.Name) })
	if err == nil {
		h.boot = boot
	}
	return cmd, err
}

// firmware boots the host again after a reboot, which terminates process 1 with SIGHUP.
func (h *Host) firmware(cmd *exec.Cmd) {
	h.mu.Lock()
	defer h.mu.Unlock()
	defer close(h.stopped)
	for h.boot != nil {
		done := h.boot.Done
		h.mu.Unlock()
		<-done
		h.mu.Lock()
		if h.powerCut || cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGHUP {
			h.boot = nil
			return
		}
		err := h.site.Net.SetPort(h.Name, false)
		for end := time.Now().Add(h.site.BIOS); time.Now().Before(end) && !h.powerCut; h.mu.Lock() {
			h.mu.Unlock()
			time.Sleep(50 * time.Millisecond)
		}
		if h.boot = nil; err == nil && !h.powerCut {
			cmd, err = h.start()
		}
		if err != nil {
			h.site.t.Errorf("reboot %s: %v", h.Name, err)
		}
	}
}

// obeyButton acts on the file that host.sh --power writes, once it is due.
func (h *Host) obeyButton() {
	path := filepath.Join(h.dir, "button")
	state, _ := os.ReadFile(path) // it usually doesn't exist
	switch pressed, err := os.Stat(path); {
	case err != nil:
	case string(state) == "off\n":
		h.site.must(os.Remove(path))
		h.PowerOff()
	case string(state) == "on\n" && time.Since(pressed.ModTime()) >= h.site.BIOS:
		if h.site.must(os.Remove(path)); !h.isOn() {
			h.site.PowerOn(h)
		}
	}
}

func (h *Host) currentBoot() *program.Child {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.boot
}

func (h *Host) isOn() bool { return h.currentBoot() != nil }

// PowerOff cuts the power. What the host has written survives, whether or not it was flushed.
func (h *Host) PowerOff() {
	h.site.t.Helper()
	h.mu.Lock()
	on, stopped := h.boot != nil, h.stopped
	h.powerCut = true
	h.mu.Unlock()
	if !on {
		return
	}
	h.site.Logf("%s loses power", h.Name)
	// The cable first, or the kernel would close every connection politely.
	h.site.must(h.site.Net.SetPort(h.Name, false))
	h.site.must(h.site.Net.Kill(h.Name, commandTimeout))
	<-stopped
}

// Reboot runs a command that reboots the host, and waits until it has booted.
func (h *Host) Reboot(command string) {
	h.site.t.Helper()
	boot := h.currentBoot()
	h.Try(command) // the reboot may kill it
	h.site.await(h.Name+" reboots", func() string {
		if now := h.currentBoot(); now == boot || now == nil {
			return "it hasn't"
		}
		return ""
	})
	h.awaitBoot()
}

// Reinstall cuts the power, replaces the disk with a new one, and boots.
func (h *Host) Reinstall() {
	h.site.t.Helper()
	h.PowerOff()
	h.site.must(h.newDisk())
	h.site.PowerOn(h)
}

// SetCable plugs the network cable in, or pulls it.
func (h *Host) SetCable(plugged bool) {
	h.site.t.Helper()
	h.site.Logf("%s's cable is plugged in: %v", h.Name, plugged)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.unplugged = !plugged
	h.site.must(h.site.Net.SetPort(h.Name, plugged))
}

// PullCable unplugs the host for a while.
func (h *Host) PullCable(d time.Duration) {
	h.site.t.Helper()
	end := time.Now().Add(d)
	h.SetCable(false)
	time.Sleep(time.Until(end))
	h.SetCable(true)
}

// Freeze pauses the host for a while, as a hypervisor does: no process runs, and its kernel answers
// nobody, but its link stays up and its clock continues.
func (h *Host) Freeze(d time.Duration) {
	s := h.site
	s.t.Helper()
	cgroups, err := os.ReadFile(h.dir + "/cgroups")
	s.must(err)
	cgroup, _, _ := strings.Cut(string(cgroups), "\n")

	set := func(frozen string, port ...string) error {
		_, err := s.Net.Run(testnet.Switch, "", "ip", append([]string{"link", "set", "dev", h.Name}, port...)...)
		return errors.Join(err, os.WriteFile(cgroup+"/cgroup.freeze", []byte(frozen), 0o644))
	}

	s.Logf("%s is frozen", h.Name)
	end := time.Now().Add(d)
	err = set("1", "nomaster")
	time.Sleep(time.Until(end))
	state, readErr := os.ReadFile(cgroup + "/cgroup.events")
	s.must(errors.Join(err, readErr, set("0", "master", "br0"), contains(string(state), []string{"frozen 1"})))
	s.Logf("%s continues", h.Name)
}

// saveLogs copies the journal of a running host to dir, and the logs that aren't in the journal.
func (h *Host) saveLogs(dir string) (err error) {
	save := func(suffix string, text []byte) error {
		return os.WriteFile(filepath.Join(dir, h.Name+suffix), text, 0o600)
	}

	if h.isOn() {
		journal, _ := h.execute("journalctl --no-pager -o short-precise", "") // an error is in the output
		err = save(".log", []byte(journal))
	}

	for _, file := range []string{"console", "lib/rancher/k3s/agent/containerd/containerd.log"} {
		text, readErr := os.ReadFile(filepath.Join(h.dir, file))
		if !errors.Is(readErr, os.ErrNotExist) {
			err = errors.Join(err, readErr, save("."+filepath.Base(file), text))
		}
	}
	return err
}
