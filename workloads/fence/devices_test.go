package fence

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"kineshim/internal/process/procgroup"
	"kineshim/testkit/testenv"
)

// password has characters that need quoting in URLs, shells and curl's configuration.
const password = `hunter2 &"\$'%x`

// device is a simulated power switch on loopback.
type device struct {
	port  int
	isOff func() bool
	stop  func()
}

// serve starts a device that handle implements.
func serve(t *testing.T, start func(http.Handler) *httptest.Server,
	handle func(w http.ResponseWriter, r *http.Request, off *atomic.Bool),
) device {
	var off atomic.Bool
	s := start(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handle(w, r, &off) }))
	t.Cleanup(s.Close)
	return device{s.Listener.Addr().(*net.TCPAddr).Port, off.Load, s.Close}
}

func choose(off *atomic.Bool, ifOff, ifOn string) string {
	if off.Load() {
		return ifOff
	}
	return ifOn
}

func basicAuth(w http.ResponseWriter, r *http.Request, user string) bool {
	if u, p, _ := r.BasicAuth(); u == user && p == password {
		return true
	}
	w.Header().Set("WWW-Authenticate", `Basic realm="device"`)
	http.Error(w, "{}", http.StatusUnauthorized)
	return false
}

func digestAuth(w http.ResponseWriter, r *http.Request, user string) bool {
	f := map[string]string{}
	for _, m := range regexp.MustCompile(`(\w+)="?([^",]*)`).FindAllStringSubmatch(r.Header.Get("Authorization"), -1) {
		f[m[1]] = m[2]
	}
	hash := func(parts ...string) string {
		return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(parts, ":"))))
	}
	if f["response"] == hash(hash(user, "plug", password), "n", f["nc"], f["cnonce"], "auth", hash("GET", r.RequestURI)) {
		return true
	}
	w.Header().Set("WWW-Authenticate", `Digest qop="auth", realm="plug", nonce="n", algorithm=SHA-256`)
	w.WriteHeader(http.StatusUnauthorized)
	return false
}

func shelly(auth func(http.ResponseWriter, *http.Request, string) bool) func(*testing.T) device {
	return func(t *testing.T) device {
		return serve(t, httptest.NewServer, func(w http.ResponseWriter, r *http.Request, off *atomic.Bool) {
			if !auth(w, r, "admin") {
				return
			}
			switch r.RequestURI {
			case "/relay/0?turn=off":
				off.Store(true)
			case "/relay/0?turn=on":
				off.Store(false)
			case "/relay/0":
			default:
				http.NotFound(w, r)
				return
			}
			fmt.Fprintf(w, `{"ison": %v, "has_timer": false, "overpower": false}`, !off.Load())
		})
	}
}

func tasmota(t *testing.T) device {
	return serve(t, httptest.NewServer, func(w http.ResponseWriter, r *http.Request, off *atomic.Bool) {
		switch command := r.URL.Path + " " + r.FormValue("cmnd"); {
		case r.FormValue("user") != "admin" || r.FormValue("password") != password:
			fmt.Fprint(w, `{"WARNING":"Need user=<username>&password=<password>"}`) // 200 in older versions
		case command == "/cm Power1 Off", command == "/cm Power1 On":
			off.Store(strings.HasSuffix(command, "Off"))
			fallthrough
		case command == "/cm Power1":
			fmt.Fprintf(w, `{"POWER":%q}`, choose(off, "OFF", "ON"))
		default:
			fmt.Fprint(w, `{"Command":"Unknown"}`)
		}
	})
}

func redfish(t *testing.T) device {
	return serve(t, httptest.NewTLSServer, func(w http.ResponseWriter, r *http.Request, off *atomic.Bool) {
		if !basicAuth(w, r, "fence") {
			return
		}
		switch r.Method + " " + r.URL.Path {
		case "GET /redfish/v1":
			fmt.Fprint(w, `{"Systems": {"@odata.id": "/systems"}}`)
		case "GET /systems":
			fmt.Fprint(w, `{"Members": [{"@odata.id": "/systems/1"}]}`)
		case "GET /systems/1":
			fmt.Fprintf(w, `{"PowerState": %q, "Actions": {"#ComputerSystem.Reset": {"target": "/reset"}}}`,
				choose(off, "Off", "On"))
		case "POST /reset":
			var body struct{ ResetType string }
			off.Store(json.NewDecoder(r.Body).Decode(&body) == nil && body.ResetType == "ForceOff")
		default:
			http.NotFound(w, r)
		}
	})
}

func proxmox(t *testing.T) device {
	return serve(t, httptest.NewTLSServer, func(w http.ResponseWriter, r *http.Request, off *atomic.Bool) {
		data := "null"
		switch r.Method + " " + strings.TrimPrefix(r.URL.Path, "/api2/json/") {
		case "POST access/ticket":
			if r.FormValue("username") == "fence@pve" && r.FormValue("password") == password {
				data = `{"ticket": "t", "CSRFPreventionToken": "c"}`
			}
		case "GET nodes/pve1/qemu/101/status/current":
			data = fmt.Sprintf(`{"status": %q}`, choose(off, "stopped", "running"))
		case "POST nodes/pve1/qemu/101/status/start":
			off.Store(false)
		case "POST nodes/pve1/qemu/101/status/stop":
			off.Store(true)
		}
		fmt.Fprintf(w, `{"data": %s}`, data)
	})
}

// ipmi runs OpenIPMI's simulator of a BMC, from Debian's package openipmi.
func ipmi(t *testing.T) device {
	testenv.Program(t, "ipmi_sim")
	testenv.Program(t, "ipmitool")
	free, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	dir, port := t.TempDir(), free.LocalAddr().(*net.UDPAddr).Port
	_ = free.Close()
	for name, text := range map[string]string{
		"power": "1\n",
		"chassis": `#!/bin/sh
case "$*" in *"get power") echo "power:$(cat power)" ;; *"set power "[01]) echo "$*" | tail -c 2 >power ;; esac
`,
		"commands": "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02\nmc_enable 0x20\n",
		"lan.conf": fmt.Sprintf(`name "bmc"
set_working_mc 0x20
startlan 1
addr 127.0.0.1 %d
priv_limit admin
guid 0123456789abcdef0123456789abcdef
endlan
chassis_control "./chassis"
user 2 true "fence" "hunter2" operator 10
`, port),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	sim := exec.CommandContext(ctx, "ipmi_sim", "-n", "-c", "lan.conf", "-f", "commands", "-s", dir)
	sim.Dir, sim.Stderr = dir, t.Output()
	var running sync.WaitGroup
	running.Go(func() { _ = procgroup.Run(sim) }) // ipmitool retries until it listens
	stop := func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return device{port, func() bool {
		power, _ := os.ReadFile(filepath.Join(dir, "power"))
		return string(power) == "0\n"
	}, stop}
}
