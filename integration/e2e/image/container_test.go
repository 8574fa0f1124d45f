package image

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kineshim/integration/lab/testnet"
)

const (
	volumePath = "/var/lib/raftwitness"
	// nas runs the container, and bridged is the container's own network, behind the NAS's NAT.
	nas, bridged = "nas", "bridged"
)

// bridge connects the container's network to the NAS as Docker does for --publish 2384:2384.
func bridge(t *testing.T, network *testnet.Network) {
	t.Helper()
	shell := func(host, script string) {
		t.Helper()
		if _, err := network.Run(host, script, "sh", "-e"); err != nil {
			t.Fatal(err)
		}
	}
	shell(bridged, "ip link delete eth0")
	shell(nas, `ip link add docker0 type veth peer name eth0 netns `+filepath.Base(network.Dir())+"-"+bridged+`
		ip address add 172.17.0.1/16 dev docker0
		ip link set docker0 up
		echo 1 >/proc/sys/net/ipv4/ip_forward
		nft 'add table ip nat
			add chain ip nat pre { type nat hook prerouting priority dstnat; }
			add rule ip nat pre iifname eth0 tcp dport 2384 dnat to 172.17.0.2
			add chain ip nat post { type nat hook postrouting priority srcnat; }
			add rule ip nat post oifname eth0 masquerade'`)
	shell(bridged, `ip address add 172.17.0.2/16 dev eth0
		ip link set eth0 up
		ip route add default via 172.17.0.1`)
}

// engine runs containers with runc, from the runtime configuration that umoci derives from the image.
type engine struct {
	network *testnet.Network
	// bundle is the unpacked image, and spec its original config.json.
	bundle string
	spec   []byte
	id     string
}

// newEngine unpacks an archive in the format of docker save.
func newEngine(t *testing.T, network *testnet.Network, archive string) *engine {
	t.Helper()
	e := &engine{network: network, bundle: filepath.Join(network.Dir(), "bundle"), id: filepath.Base(network.Dir())}
	image := filepath.Join(network.Dir(), "layout") + ":test"
	output(t, "skopeo", "--insecure-policy", "copy", "docker-archive:"+archive, "oci:"+image)
	output(t, "umoci", "unpack", "--image", image, e.bundle)
	var err error
	if e.spec, err = os.ReadFile(filepath.Join(e.bundle, "config.json")); err != nil {
		t.Fatal(err)
	}
	return e
}

// runc returns a runc command that keeps its state in the test's directory.
func (e *engine) runc(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "runc", append([]string{"--root", filepath.Join(e.network.Dir(), "runc")}, args...)...)
}

// start starts the image's default command with a read-only root and no capabilities. uid 0 leaves
// the user to the image. Only one container can run at a time.
func (e *engine) start(t *testing.T, volume string, uid int, env ...string) *process {
	t.Helper()
	var spec map[string]any
	if err := json.Unmarshal(e.spec, &spec); err != nil {
		t.Fatal(err)
	}
	proc, linux := spec["process"].(map[string]any), spec["linux"].(map[string]any)
	proc["terminal"], proc["capabilities"], proc["noNewPrivileges"] = false, map[string]any{}, true
	for _, v := range env {
		proc["env"] = append(proc["env"].([]any), v)
	}
	if uid != 0 {
		proc["user"] = map[string]int{"uid": uid, "gid": uid}
	}
	spec["root"].(map[string]any)["readonly"] = true
	linux["namespaces"] = slices.DeleteFunc(linux["namespaces"].([]any),
		func(ns any) bool { return ns.(map[string]any)["type"] == "network" })
	mounts := spec["mounts"].([]any)
	i := slices.IndexFunc(mounts, func(m any) bool { return m.(map[string]any)["destination"] == volumePath })
	if i < 0 {
		t.Fatalf("the image declares no volume at %s", volumePath)
	}
	mounts[i] = map[string]any{"destination": volumePath, "source": volume, "type": "bind", "options": []string{"bind"}}
	text, err := json.Marshal(spec)
	if err == nil {
		err = os.WriteFile(filepath.Join(e.bundle, "config.json"), text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	p := start(t, e.network, bridged, e.runc(context.Background(), "run", "--bundle", e.bundle, e.id))
	t.Cleanup(func() {
		if out, err := e.runc(context.Background(), "delete", "--force", e.id).CombinedOutput(); err != nil {
			t.Errorf("delete the container: %v: %s", err, out)
		}
	})
	return p
}

// signal sends a signal to the container's process 1, and returns its exit code.
func (e *engine) signal(t *testing.T, p *process, name string) int {
	t.Helper()
	if out, err := e.runc(t.Context(), "kill", e.id, name).CombinedOutput(); err != nil {
		t.Fatalf("runc kill: %v: %s", err, out)
	}
	return p.exitCode(t)
}

// exec runs a command in the container, like docker exec, and returns why it failed, or "".
func (e *engine) exec(t *testing.T, args ...string) string {
	var out []byte
	err := e.network.In(bridged, func() (err error) {
		out, err = e.runc(t.Context(), append([]string{"exec", e.id}, args...)...).CombinedOutput()
		return err
	})
	if err != nil {
		return fmt.Sprintf("%v: %s", err, out)
	}
	return ""
}

// output runs a command on this machine, and returns its standard output.
func output(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	if err != nil {
		t.Fatalf("%s %s: %v", name, strings.Join(args, " "), err)
	}
	return string(out)
}
