package site

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"kineshim/integration/harness/healthcheck"
)

// Stage is a setup that several tests start from. The first one saves its disks for the others.
type Stage struct {
	// Name is the directory of the saved disks.
	Name string
	// Build sets up a new site. Only files are saved: the three members' disks, the share and the
	// NAS. Most tests never call it, so it must not set variables or use a test's Page.
	Build func(*Site)
	// Await waits until the site works again after a boot.
	Await func(*Site)
}

// K3s is a cluster with the virtual address, and k3s on both servers. It has no pods, and Node1 is
// the primary.
var K3s = Stage{Name: "k3s", Build: (*Site).buildK3s, Await: (*Site).awaitK3s}

func (s *Site) buildK3s() {
	s.InstallPackages()
	s.CreateCluster("--k3s --vip " + VIP)
	s.InstallK3s(s.Servers()...)
	s.Node2.awaitForecasts()
}

func (s *Site) awaitK3s() {
	// The new controllers would wait 15 s for the leases of those before the power cut.
	s.Node1.until("k3s kubectl -n kube-system delete lease kube-controller-manager kube-scheduler " +
		"--ignore-not-found --wait=false")
	s.makePrimary(s.Node1)

	// A Node is still Ready from before the power cut, until its kubelet reports this boot.
	for _, h := range s.Servers() {
		h.until("curl -sf http://127.0.0.1:10248/healthz && k3s kubectl wait node/" + h.Name +
			" --for=jsonpath={.status.nodeInfo.bootID}=$(cat /proc/sys/kernel/random/boot_id)")
	}
	s.AwaitNodes(s.Servers()...)
	s.Node2.awaitForecasts()
}

// NewFrom boots three hosts from a stage's saved disks. If there are none, it first builds and
// saves them, so a test starts after a power cut of the whole site either way.
func NewFrom(t *testing.T, stage Stage) *Site {
	t.Helper()
	s := newSwitchedOff(t, WithPostgres)
	s.WatchHealth(healthcheck.Source{})

	key, err := s.stageKey()
	s.must(err)
	saved := savedDisks{dir: filepath.Join(s.files, "stages"), key: key}
	found, err := saved.restore(stage.Name, s.Net.Dir(), time.Now())
	s.must(err)

	if found {
		s.Logf("restored stage %s, with key %.12s", stage.Name, key)
		for _, h := range s.members() {
			s.must(h.trustRouter())
		}
	} else {
		s.buildStage(stage, saved)
	}

	s.PowerOn(s.members()...)
	stage.Await(s)
	s.Logf("stage %s is ready", stage.Name)
	return s
}

// buildStage leaves the hosts switched off.
func (s *Site) buildStage(stage Stage, saved savedDisks) {
	s.t.Helper()
	s.PowerOn(s.members()...)
	stage.Build(s)
	if s.t.Failed() {
		s.t.FailNow()
	}

	// A shutdown would move the primary and drain the servers. The witness is first, so that no
	// majority can record the loss of a server.
	paths := []string{"lab/share", "lab/nas"}
	for _, h := range []*Host{s.Witness, s.Node2, s.Node1} {
		h.PowerOff()
		paths = append(paths, h.Name+"/disk", h.Name+"/lib")
	}

	s.must(saved.save(stage.Name, s.Net.Dir(), paths))
	s.Logf("saved stage %s, with key %.12s", stage.Name, saved.key)
}

// stageKey identifies what stages are built from: this test program, the packages (which contain
// the manual), the stand-ins, and the downloads.
func (s *Site) stageKey() (string, error) {
	packages, _ := filepath.Glob(s.build + "/dist/*.deb") // no match is reported below
	standIns, _ := filepath.Glob(s.build + "/bin/*")
	if len(packages) == 0 || len(standIns) == 0 {
		return "", fmt.Errorf("%s lacks packages or programs: run make site-test", s.build)
	}

	key := sha256.New()
	for _, path := range slices.Concat(packages, standIns, []string{"/proc/self/exe", s.files + "/generation"}) {
		if err := copyFileTo(key, path); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%x", key.Sum(nil)), nil
}

func copyFileTo(w io.Writer, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	_, err = io.Copy(w, f)
	return err
}
