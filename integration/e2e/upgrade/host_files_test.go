package upgrade

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

const (
	registriesFile = "/etc/rancher/k3s/registries.yaml"
	// registrySecret has a multiple of 3 bytes, so its base64 doesn't depend on what follows.
	registrySecret = "password: PLANTED-"
)

// hosts gives shimctl another /etc on each server.
type hosts struct {
	*rig
	t   *testing.T
	dir string
}

func (h hosts) writeRegistries(node, version string) {
	h.t.Helper()
	path := filepath.Join(h.dir, node, registriesFile)
	must(h.t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(h.t, os.WriteFile(path, []byte(registrySecret+node+version), 0o600))
}

func (h hosts) try(node string, args ...string) (string, error) {
	return output(h.t.Context(), "unshare", append([]string{"--mount", "sh", "-c", `mount --bind "$0" /etc && exec "$@"`,
		filepath.Join(h.dir, node, "etc"), h.now.Shimctl, "--socket", h.SocketPath(node)}, args...)...)
}

func (h hosts) shimctl(node string, args ...string) string {
	h.t.Helper()
	out, err := h.try(node, args...)
	must(h.t, err)
	return out
}

func (h hosts) expectDoctor(node, want string) {
	h.t.Helper()
	out, _ := h.try(node, "doctor", "--wide", "--config", filepath.Join(h.Dir(), node+".yaml")) // other checks may fail
	if !strings.Contains(out, want) {
		h.t.Fatalf("doctor on %s doesn't say %q:\n%s", node, want, out)
	}
	h.expectNoSecret("doctor's output", out)
}

func (h hosts) expectNoSecret(where, text string) {
	h.t.Helper()
	encoded := base64.StdEncoding.EncodeToString([]byte(registrySecret))
	if strings.Contains(text, registrySecret) || strings.Contains(text, encoded) {
		h.t.Errorf("%s has a file's content", where)
	}
}

// The servers have different files, are upgraded one at a time, and are then lost one at a time.
func TestBackup_HasBothServersFilesAndReleaseRestoresIt(t *testing.T) {
	t.Parallel()
	testenv.RootWith(t, testenv.SysAdmin)
	const a, b = cluster.A, cluster.B
	h := hosts{t: t, dir: sharedDir(t), rig: createdBy(t, Previous)}
	destination, keyFile := filepath.Join(h.dir, "backup"), filepath.Join(h.dir, "recovery-key")
	h.writeRegistries(a, "1")
	h.writeRegistries(b, "1")

	h.change(t, a, h.now)
	h.waitArmed(t)
	out := h.shimctl(a, "backup", "setup", destination, "--same-disk", "--interval", "1s")
	must(t, os.WriteFile(keyFile, []byte(recoveryKey.FindString(out)), 0o644))

	t.Log("the versions exchange their files")
	h.expectDoctor(b, "missing or outdated: "+registriesFile)
	h.shimctl(b, "backup", "now")
	h.expectDoctor(b, "configuration files is up to date")

	h.change(t, b, h.now)
	h.waitArmed(t)

	t.Log("a damaged copy is replaced")
	must(t, os.Truncate(filepath.Join(h.DataDir(a), "host-files.json"), 20))
	h.expectDoctor(a, "host-files.json is not valid JSON")
	h.shimctl(a, "backup", "now")
	h.expectDoctor(a, "configuration files is up to date")

	t.Log("the survivor restarts, and still backs up the lost server's files")
	must(t, h.Stop(t.Context(), b))
	h.waitStatus(t, a, "it serves", (*proto.StatusResponse).GetServing)
	_, err := h.clients[a].Put(t.Context(), "/shop", "open")
	must(t, err)
	h.change(t, a, h.now)
	h.waitStatus(t, a, "it serves again", (*proto.StatusResponse).GetServing)
	h.writeRegistries(a, "2")
	h.expectDoctor(a, "missing or outdated: "+registriesFile)
	h.shimctl(a, "backup", "now")

	all, err := h.clients[a].Get(t.Context(), "", clientv3.WithPrefix())
	must(t, err)
	for _, kv := range all.Kvs {
		h.expectNoSecret("the key "+string(kv.Key), string(kv.Value))
	}
	must(t, h.Abandon())

	from := []string{"--from", destination, "--recovery-key-file", keyFile}
	_, err = output(t.Context(), h.old.Shimctl, append([]string{"backup", "list"}, from...)...)
	must(t, err)
	must(t, h.rehearse(h.old, from).Abandon())

	recovered := h.rehearse(h.now, from)
	for node, version := range map[string]string{a: "2", b: "1"} {
		got, err := os.ReadFile(filepath.Join(recovered.Dir(), "files.from-backup", node, registriesFile))
		if want := registrySecret + node + version; string(got) != want {
			t.Errorf("the recovered file of %s has %q, %v; want %q", node, got, err, want)
		}
	}
}

// rehearse recovers the keys and the configuration on new machines, and leaves the backup unchanged.
func (h hosts) rehearse(programs cluster.Binaries, from []string) *rig {
	h.t.Helper()
	r := createdBy(h.t, h.release, func(o *cluster.Options) {
		o.Binaries, o.InitFlags = programs, append([]string{"--rehearsal"}, from...)
	})
	testenv.Until(h.t, "the key is restored", func() bool {
		got, err := r.clients[both].Get(h.t.Context(), "/shop")
		return err == nil && got.Count == 1
	})

	_, err := os.Stat(filepath.Join(r.Dir(), cluster.A+".yaml.from-backup"))
	must(h.t, err)
	return r
}
