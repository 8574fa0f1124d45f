// Package image tests the container image of raftwitness with skopeo, umoci and runc. Run it with
// `make image-test`.
package image

import (
	"crypto/x509"
	"debug/elf"
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
)

// imageUser is the UID that docs/start/other-installs.md names.
const imageUser = 65532

// built returns the results of make image that match the pattern.
func built(t *testing.T, pattern string) []string {
	t.Helper()
	dist := os.Getenv("KINESHIM_IMAGE_DIR")
	if dist == "" {
		t.Skip("run make image-test")
	}
	all, err := filepath.Glob(filepath.Join(dist, pattern))
	if err != nil || len(all) == 0 {
		t.Fatalf("%s has no %s: %v", dist, pattern, err)
	}
	return all
}

// Each archive must be a valid image for its architecture, and equal to the one in the OCI layout.
func TestImage_MatchesItsPlatform(t *testing.T) {
	platforms := map[string]struct {
		arch, variant string
		machine       elf.Machine
	}{
		"amd64": {"amd64", "", elf.EM_X86_64}, "arm64": {"arm64", "", elf.EM_AARCH64},
		"armv7": {"arm", "v7", elf.EM_ARM}, "armv6": {"arm", "v6", elf.EM_ARM},
	}
	layout := built(t, "*.oci")[0]
	for _, archive := range built(t, "*.docker.tar") {
		want := platforms[strings.TrimSuffix(archive[strings.LastIndex(archive, "_")+1:], ".docker.tar")]
		config := output(t, "skopeo", "inspect", "--config", "--raw", "docker-archive:"+archive)
		var got struct{ Architecture, Variant string }
		if err := json.Unmarshal([]byte(config), &got); err != nil ||
			got.Architecture != want.arch || got.Variant != want.variant {
			t.Errorf("%s: %+v, %v", archive, got, err)
		}
		dir := t.TempDir()
		image := filepath.Join(dir, "layout") + ":test"
		output(t, "skopeo", "--insecure-policy", "--override-arch", want.arch, "--override-variant", want.variant,
			"copy", "oci:"+layout, "oci:"+image)
		if inLayout := output(t, "skopeo", "inspect", "--config", "--raw", "oci:"+image); inLayout != config {
			t.Errorf("%s has\n%s\nbut the layout has\n%s", archive, config, inLayout)
		}
		root := filepath.Join(dir, "root")
		output(t, "umoci", "raw", "unpack", "--image", image, root)
		binary, err := elf.Open(filepath.Join(root, "usr/bin/raftwitness"))
		if err != nil {
			t.Fatal(err)
		}
		defer binary.Close()
		if binary.Machine != want.machine || binary.Section(".interp") != nil {
			t.Errorf("%s: the binary is for %v, or isn't static", archive, binary.Machine)
		}
		roots, err := os.ReadFile(filepath.Join(root, "etc/ssl/certs/ca-certificates.crt"))
		if err != nil || !x509.NewCertPool().AppendCertsFromPEM(roots) {
			t.Errorf("%s has no root CAs: %v", archive, err)
		}
		licenses, err := os.ReadFile(filepath.Join(root, "THIRD-PARTY-LICENSES"))
		if err != nil || !strings.Contains(string(licenses), "\ngithub.com/hashicorp/raft v") {
			t.Errorf("%s lacks the licenses of the linked modules: %v", archive, err)
		}
	}
}

func TestContainer_JoinsVotesAndRestarts(t *testing.T) {
	archive := built(t, "*_"+runtime.GOARCH+".docker.tar")[0]
	bin, err := cluster.BinariesIn(os.Getenv(cluster.BinDirEnv))
	if err != nil {
		t.Fatal(err)
	}
	network, err := testnet.New("node1", "node2", "other1", "other2", nas, bridged)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := network.Close(); err != nil {
			t.Error(err)
		}
	})
	bridge(t, network)
	e := newEngine(t, network, archive)
	newServer := func(name string) *server { return &server{network: network, bin: bin, name: name} }
	node1, node2 := newServer("node1"), newServer("node2")
	tokens := node1.init(t)
	advertise := "KINESHIM_ADVERTISE=" + network.Address(nas)
	env := []string{"KINESHIM_TOKEN=" + tokens["raftwitness"], advertise}
	// An engine initializes a named volume from the image.
	volume := filepath.Join(network.Dir(), "volume")
	output(t, "cp", "-a", filepath.Join(e.bundle, "rootfs", volumePath), volume)
	refused := func(p *process, want string) {
		t.Helper()
		if code := p.exitCode(t); code != 1 || !strings.Contains(p.log(t), want) {
			t.Fatalf("exit %d, want 1 and %q", code, want)
		}
	}
	stop := func(p *process) {
		t.Helper()
		if code := e.signal(t, p, "TERM"); code != 0 {
			t.Fatalf("exit %d after SIGTERM", code)
		}
	}

	t.Log("a folder of another user is refused, without using the token")
	folder := filepath.Join(network.Dir(), "folder")
	output(t, "install", "-d", "-m", "0755", "-o", "1026", "-g", "100", folder)
	refused(e.start(t, folder, 0, env...), "chown -R 65532:65532 on the directory that is mounted at "+volumePath+
		", or run the container as its owner, with --user 1026:100")

	t.Log("a join that is stopped resumes")
	witness := e.start(t, volume, 0, env...)
	witness.awaitLog(t, "knows this machine")
	stop(witness)
	witness = e.start(t, volume, 0, env...)
	node2.enroll(t, "join", tokens["kineshim"])
	node2.start(t)
	node2.await(t, "armed")
	until(t, "raftwitness status", func() string { return e.exec(t, "raftwitness", "status") })
	if owner := output(t, "stat", "-c", "%u", filepath.Join(volume, "raftwitness.yaml")); owner != "65532\n" {
		t.Errorf("the witness runs as %q, not as %d", owner, imageUser)
	}
	if strings.Contains(witness.log(t), tokens["raftwitness"]) {
		t.Error("the token is in the log")
	}

	t.Log("a container that has lost its volume doesn't become a second witness")
	stop(witness)
	refused(e.start(t, folder, 1026, env...), "this token was already used")

	t.Log("the token of another cluster adds it; the first keeps its witness meanwhile")
	other1, other2 := newServer("other1"), newServer("other2")
	otherTokens := other1.init(t)
	witness = e.start(t, volume, 0, "KINESHIM_TOKEN="+otherTokens["raftwitness"], advertise)
	witness.awaitLog(t, "knows this machine")
	node2.await(t, "armed")
	other2.enroll(t, "join", otherTokens["kineshim"])
	other2.start(t)
	other2.await(t, "armed")
	node2.await(t, "armed")

	t.Log("after a kill, it starts and votes although the token's issuer is down")
	e.signal(t, witness, "KILL")
	node1.powerOff(t)
	witness = e.start(t, volume, 0, env...)
	node2.await(t, "primary=node2")

	t.Log("it runs as any user who owns the volume, with an invalid token or none")
	stop(witness)
	output(t, "chown", "-R", "1026:100", volume)
	witness = e.start(t, volume, 1026, "KINESHIM_TOKEN=used")
	witness.awaitLog(t, "still voting in the existing clusters")
	other2.await(t, "armed")
	stop(witness)
	witness = e.start(t, volume, 1026)
	other2.await(t, "armed")
	stop(witness)

	t.Log("a replacement keeps the volume, and its token is only used once")
	replace := output(t, bin.Shimctl, "--socket", other2.socket(), "witness", "replace", "--no-file", "--yes")
	env = []string{"KINESHIM_TOKEN=" + printedToken.FindStringSubmatch(replace)[1], advertise}
	for _, want := range []string{"joined cluster", "KINESHIM_TOKEN is ignored"} {
		witness = e.start(t, volume, 1026, env...)
		witness.awaitLog(t, want)
		other2.await(t, "armed")
		stop(witness)
	}
}
