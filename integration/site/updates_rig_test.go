package site

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"kineshim/integration/e2e/upgrade"
)

const (
	updatesPage = "docs/operate/updates.md"
	// hurryRestarts saves the minute that a server's timer may take to see a request.
	hurryRestarts = "systemd-run --on-active=0 --on-unit-active=5 --timer-property=AccuracySec=1 " +
		"systemctl start kineshim-restart"
	bootID = "cat /proc/sys/kernel/random/boot_id"
	// detached is for a command that must outlast its caller's shell.
	detached = "systemd-run "
)

// buildPackagesFormat builds a commit's packages with its own scripts into $1, unless they are there.
const buildPackagesFormat = `[[ ! -d $1 ]] || exit 0
work=$(mktemp -d "$1.XXXXXX")
trap 'rm -rf "$work"' EXIT
git archive %s | tar -x -C "$work"
make -C "$work" packages VERSION=%s ARCHS="$(go env GOARCH)" FORMATS=deb
mv "$work/dist" "$1"`

// buildPreviousPackages returns the directory in which the hosts find the previous release's packages.
func (s *Site) buildPreviousPackages() string {
	s.t.Helper()
	release := upgrade.Previous
	dir := "release-" + release.Name
	onBuildMachine(s.t, fmt.Sprintf(buildPackagesFormat, release.Commit, release.Name), filepath.Join(s.files, dir))
	return "/lab/files/" + dir
}

func (s *Site) installFrom(dir string) {
	s.t.Helper()
	Wait(s.Node1.Start("apt-get install -y "+dir+"/kineshim_*.deb"),
		s.Node2.Start("apt-get install -y "+dir+"/kineshim_*.deb"),
		s.Witness.Start("apt-get install -y "+dir+"/raftwitness_*.deb"))
}

// brokenFormat is a Deployment whose image doesn't exist.
const brokenFormat = `---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      nodeSelector: {%[2]s}
      containers: [{name: main, image: "lab.invalid/missing:1"}]
`

// deployBroken adds a Deployment that a drain moves, and one that stays on node2. Neither can start.
func (s *shop) deployBroken() {
	s.t.Helper()
	s.Node1.Write("/root/broken.yaml", fmt.Sprintf(brokenFormat, "movable", "")+
		fmt.Sprintf(brokenFormat, "pinned", "kubernetes.io/hostname: node2"))
	s.Node1.Run("k3s kubectl apply -f /root/broken.yaml")

	for _, h := range s.Servers() {
		h.Until("k3s kubectl get node "+h.Name+" -o jsonpath={.metadata.annotations}", "default/movable", "default/pinned")
	}
}

// requireRollingReboot runs a command on the primary that starts a run, and waits until both servers
// have rebooted, the standby first, and everything works again.
func (s *shop) requireRollingReboot(primary *Host, command, result string) {
	s.t.Helper()
	standby := s.other(primary)
	primaryBoot := primary.currentBoot()
	for _, h := range s.Servers() {
		h.Run(hurryRestarts)
	}

	primary.Run(command)
	standby.Reboot("true")
	if primary.currentBoot() != primaryBoot {
		s.t.Fatalf("%s has rebooted before %s was back", primary.Name, standby.Name)
	}

	// This returns when the primary goes down. A turn may take longer than Reboot waits.
	standby.Run(hurryRestarts)
	primary.Try("timeout 8m shimctl maintenance restart --follow")
	s.await(primary.Name+" reboots", func() string {
		if boot := primary.currentBoot(); boot == primaryBoot || boot == nil {
			return "it hasn't"
		}
		return ""
	})

	primary.awaitBoot()
	primary.Run(hurryRestarts)
	standby.Run("timeout 8m shimctl maintenance restart --follow", result)
	s.awaitApplications(primary)
	s.requireOneWriter()
}

// writeKeys has both servers write new keys, also after a reboot. The result stops them, and requires
// each acknowledged key.
func (s *Site) writeKeys() (check func()) {
	put := gateway("put", `{"key":"'$(printf %s $key | base64)'","value":"eA=="}`)
	for _, h := range s.Servers() {
		h.Write("/root/writer.sh", "while sleep 0.5; do key=written-$(date +%s%N)\n"+
			put+" >/dev/null && echo $key >>/lab/share/acknowledged; done\n")
		h.Write("/etc/systemd/system/writer.service",
			"[Service]\nExecStart=/bin/sh /root/writer.sh\n[Install]\nWantedBy=multi-user.target\n")
		h.Run("systemctl enable --now writer")
	}

	return func() {
		s.t.Helper()
		for _, h := range s.Servers() {
			h.Run("systemctl disable --now writer")
		}
		acknowledged, err := os.ReadFile(filepath.Join(s.Share(), "acknowledged"))
		s.must(err)

		keys := strings.Fields(string(acknowledged))
		stored := s.Node1.keysBetween("written-", "written.")
		for _, key := range keys {
			if !stored[key] {
				s.t.Fatalf("the acknowledged key %s is lost", key)
			}
		}
		s.Logf("all %d acknowledged writes are stored", len(keys))
	}
}

func (h *Host) keysBetween(from, to string) map[string]bool {
	h.Run(gateway("range", `{"key":"`+encode(from)+`","range_end":"`+encode(to)+`"}`) + " >/lab/share/range.json")
	text, err := os.ReadFile(filepath.Join(h.site.Share(), "range.json"))
	h.site.must(err)

	var response struct{ Kvs []struct{ Key []byte } }
	h.site.must(json.Unmarshal(text, &response))

	keys := map[string]bool{}
	for _, kv := range response.Kvs {
		keys[string(kv.Key)] = true
	}
	return keys
}

// windowIn returns the manual's command for a window that opens after a delay, and lasts an hour.
func windowIn(page *Page, delay time.Duration) string {
	start := time.Now().UTC().Add(delay)
	window := start.Format("Monday 15:04-") + start.Add(time.Hour).Format("15:04 MST")
	return strings.Replace(page.Command("window Sunday"), "Sunday 03:00-05:00 Europe/Berlin", window, 1)
}

func (s *shop) requireNoAlarm() {
	s.t.Helper()
	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()

	for _, m := range s.inbox.all {
		s.t.Errorf("an alarm was sent: %s", m.Text)
	}
}
