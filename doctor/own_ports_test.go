package doctor

import (
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"kineshim/doctor/doctortest"
)

// fakePorts has an error for some addresses.
type fakePorts map[string]error

func (p fakePorts) TryListen(address string, anywhere bool) error {
	if anywhere != strings.HasPrefix(address, "192.168.1.50:") {
		return errors.New("a virtual address need not be here, and others must be")
	}
	return p[address]
}

func (fakePorts) Holders() map[int][]string {
	return map[int][]string{2379: {"etcd[42]"}, 5433: {"postgres[43]"}}
}

// heldPorts also has the programs at each port.
type heldPorts struct {
	fakePorts
	by map[int][]string
}

func (p heldPorts) Holders() map[int][]string { return p.by }

func TestOwnPorts_WhileRunning(t *testing.T) {
	const health = "127.0.0.1:8008"
	taken := fakePorts{health: syscall.EADDRINUSE}
	for name, tc := range map[string]struct {
		ports   fakePorts
		holders []string
		want    string
	}{
		"it has the port":                   {taken, []string{"kineshim[7]"}, "ok no other program is using"},
		"each has it at its own address":    {taken, []string{"nginx[8]", "kineshim[7]"}, "ok no other program is using"},
		"another has it at another address": {nil, []string{"nginx[8]"}, "ok no other program is using"},
		"another has it": {taken, []string{"nginx[8]"},
			"FAIL http_listen: nginx[8] is already listening on 127.0.0.1:8008, and kineshim is running without that port // " +
				"set http_listen"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, "http_listen: "+health)
			n.running = true
			doctortest.Expect(t, n.checkOwnPorts(heldPorts{tc.ports,
				map[int][]string{2384: {"kineshim[7]"}, 8008: tc.holders}}), tc.want)
		})
	}
}

func TestOwnPorts_MustBeFreeWhileStopped(t *testing.T) {
	taken := &net.OpError{Op: "listen", Err: os.NewSyscallError("bind", syscall.EADDRINUSE)}
	for name, tc := range map[string]struct {
		ports   fakePorts
		running bool
		want    []string
	}{
		"free": {want: []string{"ok 9 of the 9 ports"}},
		"kineshim's own": {ports: fakePorts{"127.0.0.1:2379": taken}, running: true,
			want: []string{"skip kineshim is running; only root can see which program is using its 9 ports"}},
		"an etcd": {ports: fakePorts{"127.0.0.1:2379": taken},
			want: []string{"FAIL client_listen: etcd[42] is already listening on 127.0.0.1:2379 // systemctl disable --now etcd",
				"ok 8 of the 9"}},
		"a PostgreSQL": {ports: fakePorts{"192.168.1.10:5433": taken},
			want: []string{"FAIL members.a.postgres: postgres[43] is already listening // " +
				"set members.a.postgres to another port", "ok 8 of the 9"}},
		"another program": {ports: fakePorts{"192.168.1.10:2383": taken},
			want: []string{"FAIL members.a.peer: another program is already listening // ss -ltnp 'sport = :2383'",
				"ok 8 of the 9"}},
		"on a virtual one": {ports: fakePorts{"192.168.1.50:2379": taken},
			want: []string{"FAIL vip_etcd.port: etcd[42] // vip_etcd.port", "ok 8 of the 9"}},
		"a foreign address": {ports: fakePorts{"192.168.1.10:2384": os.NewSyscallError("bind", syscall.EADDRNOTAVAIL)},
			want: []string{"FAIL members.a.raft: this machine has no address 192.168.1.10:2384 // ip -brief address",
				"ok 8 of the 9"}},
		"not root": {ports: fakePorts{":7443": os.NewSyscallError("bind", syscall.EACCES)},
			want: []string{"warn apiserver.listen: can't check // sudo shimctl doctor", "ok 8 of the 9"}},
		"something else": {ports: fakePorts{"127.0.0.1:8008": errors.New("no buffers")},
			want: []string{"FAIL http_listen: 127.0.0.1:8008: no buffers // dmesg", "ok 8 of the 9"}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, "control_listen: 0.0.0.0:2382", "http_listen: 127.0.0.1:8008", `apiserver: {listen: ":7443"}`,
				"vips: [{address: 192.168.1.50}]", "vip_etcd: {port: 2379, accept_plain_text: true}",
				"applications: {listen: ['127.0.0.1:5432'], accept_plain_text: true, databases: [{name: shop, password_file: /x}]}")
			n.running = tc.running
			doctortest.Expect(t, n.checkOwnPorts(tc.ports), tc.want...)
		})
	}
}
