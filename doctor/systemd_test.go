package doctor

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kineshim/doctor/doctortest"
	"kineshim/doctor/probe"
)

func TestSystemd_ReportsBadUnits(t *testing.T) {
	const runs = "ok kineshim.service is enabled: kineshim starts at boot; now it is active (running)"
	set := func(kv ...string) func(*node) {
		return func(n *node) {
			for i := 0; i < len(kv); i += 2 {
				n.unit[kv[i]] = kv[i+1]
			}
		}
	}
	for name, tc := range map[string]struct {
		more       string
		spoil      func(*node)
		kubernetes map[string]probe.Unit
		err        error
		want       []string
	}{
		"as it should be": {want: []string{runs}},
		"no systemd": {err: fmt.Errorf("%w: none", probe.ErrNoSystemd),
			want: []string{"warn systemd isn't running here // let this machine's service manager start kineshim"}},
		"not installed": {spoil: set("LoadState", "not-found"),
			want: []string{"warn there is no unit kineshim.service (not-found) // systemctl enable kineshim"}},
		"not enabled": {spoil: set("UnitFileState", "disabled"),
			want: []string{"warn kineshim.service is disabled // systemctl enable kineshim"}},
		"failed": {spoil: set("ActiveState", "failed", "SubState", "failed", "Result", "exit-code"),
			want: []string{"FAIL (failed, failed, result exit-code) // journalctl -u kineshim"}},
		"ending all the time": {spoil: set("ActiveState", "activating", "SubState", "auto-restart"),
			want: []string{"FAIL keeps failing // journalctl -u kineshim"}},
		"nowhere to write": {spoil: set("ProtectSystem", "strict", "StateDirectory", "other"),
			want: []string{runs, "FAIL does not let kineshim write to // ReadWritePaths="}},
		"pgdata elsewhere": {spoil: func(n *node) {
			n.unit["ProtectSystem"], n.unit["ReadWritePaths"] = "strict", n.cfg.DataDir
			if err := os.Symlink("/usr", filepath.Join(n.cfg.DataDir, "pgdata")); err != nil {
				t.Fatal(err)
			}
		}, want: []string{runs, "FAIL does not let kineshim write to /usr // ReadWritePaths=/usr"}},
		"changed": {spoil: set("NeedDaemonReload", "yes"),
			want: []string{runs, "warn has changed // systemctl daemon-reload"}},
		"k3s after it": {kubernetes: map[string]probe.Unit{"k3s.service": {"LoadState": "loaded",
			"After": "network.target kineshim.service"}}, want: []string{runs, "ok k3s.service starts after kineshim"}},
		"k3s not after it": {kubernetes: map[string]probe.Unit{"k3s.service": {"LoadState": "loaded",
			"After": "network.target"}},
			want: []string{runs, "warn k3s.service doesn't start after kineshim // After=kineshim.service"}},
		"kubelet neither": {kubernetes: map[string]probe.Unit{"kubelet.service": {"LoadState": "loaded"},
			"k3s.service": {"LoadState": "not-found"}},
			want: []string{runs, "warn kubelet.service doesn't start after kineshim // systemctl edit kubelet"}},
		"a port below 1024": {more: "http_listen: 127.0.0.1:80", want: []string{runs,
			"FAIL http_listen: the service's user is not allowed to listen on 127.0.0.1:80 // CAP_NET_BIND_SERVICE"}},
		"and the capability": {more: "http_listen: 127.0.0.1:80", spoil: set("AmbientCapabilities", "cap_net_bind_service"),
			want: []string{runs}},
		"and root": {more: "http_listen: 127.0.0.1:80", spoil: func(n *node) {
			n.user.User, n.unit["User"], n.unit["CapabilityBoundingSet"] = rootUser, "", "cap_net_bind_service"
		},
			want: []string{runs}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, tc.more)
			if tc.spoil != nil {
				tc.spoil(n)
			}
			doctortest.Expect(t, n.checkSystemd(tc.kubernetes, tc.err), tc.want...)
		})
	}
}

func TestServiceUser_FromUnitOrDataDirectory(t *testing.T) {
	users := fakeUsers{kineshim, stranger, rootUser}
	files := doctortest.Files{"/data": stat(1000, 1000, fs.ModeDir), "/gone": stat(77, 77, fs.ModeDir)}
	plain := probe.Unit{"LoadState": "loaded", "User": ""}
	lost := probe.Unit{"LoadState": "loaded", "User": "nobody-knows"}
	for _, tc := range []struct {
		unit probe.Unit
		dir  string
		want serviceUser
	}{
		{installedUnit(), "/data", serviceUser{kineshim, true}}, {plain, "/data", serviceUser{rootUser, true}},
		{lost, "/data", serviceUser{}},
		{nil, "/data", serviceUser{stranger, true}}, {nil, "/none", serviceUser{}}, {nil, "/gone", serviceUser{}},
	} {
		if d := cmp.Diff(tc.want, findServiceUser(tc.unit, tc.dir, files, users),
			cmp.AllowUnexported(serviceUser{})); d != "" {
			t.Errorf("%v, %s: %s", tc.unit, tc.dir, d)
		}
	}
}
