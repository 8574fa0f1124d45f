package settings

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kineshim/internal/config"
)

// items is what a configuration has, as numbers.
type items struct{ databases, addresses, recipients, webhooks []int }

// randomItems has a random subset of each kind, in a random order.
func randomItems(r *rand.Rand) items {
	some := func() []int { return r.Perm(4)[:r.IntN(5)] }
	return items{some(), some(), some(), some()}
}

// change writes the items in one of several equivalent ways, with new tokens and passwords.
func (it items) change(r *rand.Rand) Change {
	files := map[string][]byte{"/secret": fmt.Append(nil, "secret ", r.Int())}
	list := func(numbers []int, format func(int) string) string {
		var all []string
		for _, n := range numbers {
			all = append(all, format(n))
		}
		return "[" + strings.Join(all, ", ") + "]"
	}

	databases := list(it.databases, func(n int) string {
		return fmt.Sprintf("{name: db%d, connections: %d, password_file: /secret}", n, 1+r.IntN(9))
	})
	addresses := list(it.addresses, func(n int) string {
		return fmt.Sprintf("{address: 192.0.2.%d%s}", n+1, []string{"", "/24"}[r.IntN(2)])
	})
	recipients := list(it.recipients, func(n int) string { return fmt.Sprintf("to%d@example.org", n) })
	webhooks := list(it.webhooks, func(n int) string {
		url, path := fmt.Sprint("https://example.org/sesame", n), fmt.Sprint("/url", n)
		files[path] = []byte(url + "\n")
		return "{token_file: /secret, " + []string{"url: '" + url + "'", "url_file: " + path}[r.IntN(2)] + "}"
	})
	return Change{Files: files, YAML: fmt.Appendf(nil,
		"applications: {databases: %s}\nvips: %s\nalarms: {mail: {server: 'x:587', to: %s}, webhooks: %s}\n",
		databases, addresses, recipients, webhooks)}
}

// lostIn returns the beginning of the description of each item that next lacks.
func (it items) lostIn(next items) (all []string) {
	add := func(have, kept []int, describe func(int) string) {
		for _, n := range have {
			if !slices.Contains(kept, n) {
				all = append(all, describe(n))
			}
		}
	}
	add(it.databases, next.databases, func(n int) string { return fmt.Sprint("the database db", n) })
	add(it.addresses, next.addresses, func(n int) string { return fmt.Sprint("the virtual address 192.0.2.", n+1) })
	add(it.recipients, next.recipients, func(n int) string { return fmt.Sprintf("the alarm channel to%d@", n) })
	add(it.webhooks, next.webhooks, func(int) string { return "the alarm channel webhook-" })
	slices.Sort(all)
	return all
}

func TestEdit_RemovesOnlyWhatWasNamedAndAccepted(t *testing.T) {
	r, s := rand.New(rand.NewPCG(1, 2)), newSite(t)
	var have items
	for round := range 20 {
		via := s.members[[]string{"a", "b"}[r.IntN(2)]]
		next := randomItems(r)
		change, stored := next.change(r), via.Store.Snapshot().Text()

		preview, err := via.Edit(t.Context(), Edit{Change: change, DryRun: true})
		want := have.lostIn(next)
		if err != nil || !slices.EqualFunc(preview.Removed, want, strings.HasPrefix) {
			t.Fatalf("round %d: the preview names %q, %v; want %q", round, preview.Removed, err, want)
		}
		if strings.Contains(fmt.Sprint(preview), "sesame") {
			t.Errorf("round %d: the preview has a URL: %q", round, preview.Removed)
		}
		if len(want) > 0 {
			_, err := via.Edit(t.Context(), Edit{Change: change, Guarded: true, Accepted: preview.Removed[1:]})
			if err == nil || !strings.Contains(err.Error(), preview.Removed[0]) {
				t.Fatalf("round %d: without accepting %s, Edit() = %v", round, preview.Removed[0], err)
			}
		}
		if now := via.Store.Snapshot().Text(); now != stored {
			t.Fatalf("round %d: a preview or a refusal has changed the settings to:\n%s", round, now)
		}

		done, err := via.Edit(t.Context(), Edit{Change: change, Guarded: true, Accepted: preview.Removed})
		if err != nil || !slices.Equal(done.Changed, preview.Changed) {
			t.Fatalf("round %d: Edit() changed %q, %v; want %q", round, done.Changed, err, preview.Changed)
		}
		have = next
	}
}

func TestEdit_ComparesWithTheFiles(t *testing.T) {
	urlFile := filepath.Join(t.TempDir(), "url")
	if err := os.WriteFile(urlFile, []byte("https://example.org\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	file := config.Node{VIPs: []config.VIP{{Address: "192.0.2.50"}}}
	file.APIServer.Listen = ":7443"
	file.Alarms.Heartbeat.URLFile = urlFile
	const heartbeat = "alarms: {heartbeat: {url: 'https://example.org'}}"

	for name, tc := range map[string]struct {
		stored, set, unset string
		witness            func(*testMember)
		want               string
	}{
		"another address": {set: "vips: [{address: 192.0.2.51}]", want: "the virtual address 192.0.2.50"},
		"a listener":      {set: "apiserver: {server_port: 6444}", want: "the address :7443 (apiserver.listen)"},
		"a channel":       {set: "alarms: {}", want: "the alarm channel heartbeat"},
		"a copy":          {set: heartbeat},
		"back to a copy":  {stored: vips, unset: "vips"},
		"back to nothing": {stored: applications, unset: "applications",
			want: "port 5432 of the virtual address (applications.port); the database shop"},
		"the witness's alarms": {set: heartbeat,
			witness: func(w *testMember) { w.FileHasAlarms = func() bool { return true } },
			want:    "the alarm channels in the configuration file of w, unless you copied them"},
		"an unreachable witness": {set: heartbeat, witness: func(w *testMember) { w.down = true },
			want: "any alarm channels in the configuration file of w, which can't be checked"},
		"already overridden": {stored: "alarms: {}", set: heartbeat, witness: func(w *testMember) { w.down = true }},
	} {
		s := newSite(t)
		s.set("a", tc.stored, "1")
		if tc.witness != nil {
			tc.witness(s.members["w"])
		}

		change := Change{YAML: []byte(tc.set), Unset: strings.Fields(tc.unset)}
		r, err := s.members["a"].Edit(t.Context(), Edit{Change: change, File: file, DryRun: true})
		if got := strings.Join(r.Removed, "; "); err != nil || got != tc.want {
			t.Errorf("%s: Edit() removes %q, %v; want %q", name, got, err, tc.want)
		}
	}
}

func TestEdit_DryRunAsksBothServers(t *testing.T) {
	for _, via := range []string{"a", "b"} {
		for _, refusing := range []string{"a", "b"} {
			s := newSite(t)
			s.members[refusing].refusal = errors.New("no subnet")
			_, err := s.members[via].Edit(t.Context(), Edit{YAML: []byte(vips), DryRun: true})
			if err == nil || !strings.Contains(err.Error(), "invalid on "+refusing) {
				t.Errorf("on %s, Edit() = %v; want the refusal of %s", via, err, refusing)
			}
		}
	}
}

func TestEdit_KeepsWhatTheOtherServerAddsBeforeTheCommit(t *testing.T) {
	for _, change := range []Change{{YAML: []byte("vips: [{address: 192.0.2.51}]")}, {Unset: []string{"vips"}}} {
		s := newSite(t)
		s.set("a", "vips: []", "")
		standby := s.members["b"]
		standby.Check = func(context.Context, Snapshot, []string) error {
			standby.down = true // so that the primary doesn't wait for this check
			s.set("a", vips, "")
			standby.down = false
			return nil
		}

		_, err := standby.Edit(t.Context(), Edit{Change: change, Guarded: true})
		if stored := s.members["a"].Store.Snapshot().Text(); err == nil || !strings.Contains(stored, "192.0.2.50") {
			t.Errorf("Edit() = %v, and left:\n%s", err, stored)
		}
	}
}
