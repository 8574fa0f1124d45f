package site

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	updatesPage = "docs/operate/updates.md"
	// hurryRestarts saves the minute that a server's timer may take to see a request.
	hurryRestarts = "systemd-run --on-active=0 --on-unit-active=5 --timer-property=AccuracySec=1 " +
		"systemctl start kineshim-restart"
	bootID = "cat /proc/sys/kernel/random/boot_id"
	// detached is for a command that runs until its host reboots, which nsenter would hold up.
	detached = "systemd-run "
)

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
