package settings

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/record"
)

// site connects the members a, b and w, with real stores, by function calls.
type site struct {
	t       *testing.T
	members map[string]*testMember
	primary string
	epoch   uint64
}

type testMember struct {
	*Server
	site    *site
	dir     string
	down    bool
	refusal error
	// answer, if not nil, replaces the member's own.
	answer []byte
}

func newSite(t *testing.T) *site {
	s := &site{t: t, members: map[string]*testMember{}, primary: "a", epoch: 1}
	for _, name := range []string{"a", "b", "w"} {
		s.start(name, t.TempDir())
	}
	return s
}

func (s *site) start(name, dir string) {
	m := &testMember{site: s, dir: dir}
	m.Server = &Server{
		Store: Open(dir, "c-1", slog.New(slog.DiscardHandler)),
		Apply: func(context.Context) {}, Warnings: func() ([]string, bool) { return nil, false },
		FileHasAlarms: func() bool { return false },
		Name:          name, Network: m,
		Primary: func() (Version, bool) { return Version{Epoch: s.epoch}, s.primary == name },
		Check:   func(context.Context, Snapshot, []string) error { return m.refusal },
	}
	s.members[name] = m
}

func (m *testMember) OtherVoters() (all []record.Member) {
	for _, name := range []string{"a", "b", "w"} {
		other := record.Member{Name: name, ServerID: m.site.members[name].dir, Role: record.Data}
		if name == "w" {
			other.Role = record.Witness
		}
		if name != m.Name {
			all = append(all, other)
		}
	}
	return all
}

func (m *testMember) ExchangeSettings(_ context.Context, to record.Member, request []byte) ([]byte, error) {
	switch other := m.site.members[to.Name]; {
	case other.down:
		return nil, errors.New("connection refused")
	case other.answer != nil:
		return other.answer, nil
	case to.Role == record.Data:
		return other.Answer(m.dir, request), nil
	default:
		if strings.Contains(string(request), "applications") {
			m.site.t.Errorf("the witness was sent %s", request)
		}
		return other.AnswerAsWitness(m.dir, request), nil
	}
}

const (
	alarms       = "alarms: {webhooks: [{url: 'https://example.org', token_file: /token}]}\n"
	applications = "applications: {port: 5432, accept_plain_text: true, databases: [{name: shop, password_file: /pw}]}\n"
	vips         = "vips: [{address: 192.0.2.50}]\n"
)

func (s *site) try(via, text, secret string, unset ...string) (changed, members []string, err error) {
	files := map[string][]byte{"/token": []byte("token " + secret), "/pw": []byte("password " + secret)}
	return s.members[via].Change(s.t.Context(), Change{YAML: []byte(text), Files: files, Unset: unset})
}

func (s *site) set(via, text, secret string, unset ...string) (members []string) {
	s.t.Helper()
	_, members, err := s.try(via, text, secret, unset...)
	if err != nil {
		s.t.Fatal(err)
	}
	return members
}

// expect checks the secret files of the members.
func (s *site) expect(names string, want ...string) {
	s.t.Helper()
	for name := range strings.FieldsSeq(names) {
		paths, _ := filepath.Glob(filepath.Join(s.members[name].dir, dirName, "*.secret")) // the pattern is valid
		var got []string
		for _, path := range paths {
			b, err := os.ReadFile(path)
			if err != nil {
				s.t.Fatal(err)
			}
			got = append(got, string(b))
		}
		if !slices.Equal(got, want) {
			s.t.Errorf("%s has the secrets %q, want %q", name, got, want)
		}
	}
}

func TestChange_ReachesEachMemberWithItsSecrets(t *testing.T) {
	s := newSite(t)
	members := s.set("b", alarms+applications, "1")
	if want := []string{"b: up to date", "a: up to date", "w: up to date"}; !slices.Equal(members, want) {
		t.Errorf("outcome: %q", members)
	}
	s.expect("a b", "password 1", "token 1")
	s.expect("w", "token 1")
	if changed, _, err := s.try("a", alarms+applications, "1"); err != nil || len(changed) > 0 {
		t.Errorf("the same settings again: changed %v, error %v", changed, err)
	}
	s.set("a", applications, "2", "alarms")
	s.expect("a b", "password 2")
	s.expect("w")
}

// The members also exchange settings by themselves, so a change may meet one that is still applying it.
func TestChange_WaitsUntilTheOtherServerHasAppliedIt(t *testing.T) {
	s := newSite(t)
	a, b := s.members["a"], s.members["b"]
	var appliedOnA, appliedOnB atomic.Bool
	provides := func(applied *atomic.Bool) func() []string {
		return func() []string { return map[bool][]string{true: {"shop"}}[applied.Load()] }
	}
	a.Provided, b.Provided = provides(&appliedOnA), provides(&appliedOnB)
	var background sync.WaitGroup
	defer background.Wait()
	applying := make(chan struct{})
	a.Apply = func(context.Context) {
		appliedOnA.Store(true)
		background.Go(func() { b.sync(t.Context(), true) })
		<-applying
	}
	b.Apply = func(context.Context) {
		close(applying)
		time.Sleep(50 * time.Millisecond) // synctest can't wait for a mutex
		appliedOnB.Store(true)
	}
	if members := s.set("a", applications, "1"); !slices.Contains(members, "b: up to date") {
		t.Errorf("outcome: %q", members)
	}
}

func TestSync_ConvergesAfterMissedChangesAndFailover(t *testing.T) {
	s := newSite(t)
	s.members["b"].down, s.members["w"].down = true, true
	s.set("a", alarms+applications, "1")
	if members := s.set("a", alarms, "2"); !strings.HasPrefix(members[1], "b: unreachable") {
		t.Errorf("outcome: %q", members)
	}
	s.members["a"].down, s.members["b"].down, s.primary, s.epoch = true, false, "b", 2
	s.set("b", alarms, "3") // a lower counter, in a later epoch
	s.start("a", s.members["a"].dir)
	s.members["w"].down = false
	for range 2 { // the second round passes on what the first has fetched
		s.members["a"].sync(t.Context(), false)
	}
	s.expect("a b", "password 1", "token 3")
	s.expect("w", "token 3")

	s.start("w", t.TempDir()) // replaced
	s.members["a"].sync(t.Context(), false)
	s.expect("w", "token 3")
	s.start("a", t.TempDir())
	s.members["a"].sync(t.Context(), false)
	s.expect("a", "password 1", "token 3")
}

func TestChange_OverridesWhatOnlyTheWitnessKept(t *testing.T) {
	s := newSite(t)
	s.members["b"].down = true
	s.set("a", alarms, "1")
	s.members["a"].down, s.members["b"].down, s.primary, s.epoch = true, false, "b", 2
	b := s.members["b"]
	b.sync(t.Context(), false)
	if w := warnings(b); len(w) != 1 || !strings.HasPrefix(w[0], "w: has newer cluster settings for alarms than b") {
		t.Errorf("status: %q", w)
	}
	s.set("b", "", "", "alarms")
	s.expect("b w")
	if w := warnings(b); len(w) > 0 {
		t.Errorf("status: %q", w)
	}
}

func TestChange_RefusalStoresNothing(t *testing.T) {
	for want, prepare := range map[string]func(*site){
		"invalid on a:\nno subnet": func(s *site) { s.members["a"].refusal = errors.New("no subnet") },
		"invalid on b:\nno subnet": func(s *site) { s.members["b"].refusal = errors.New("no subnet") },
		"only the primary":         func(s *site) { s.primary = "" },
	} {
		for _, via := range []string{"a", "b"} {
			s := newSite(t)
			prepare(s)
			if _, _, err := s.try(via, alarms, "1"); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("on %s: %v, want %q", via, err, want)
			}
			s.expect("a b w")
		}
	}
	if _, _, err := newSite(t).try("a", alarms, strings.Repeat("x", MaxSectionBytes)); err == nil {
		t.Error("stored a section above the limit")
	}
}

func TestSync_TakesNothingFromTheWitness(t *testing.T) {
	s := newSite(t)
	forged := message{Sections: map[string]section{"alarms": {Version: Version{Epoch: 9}, YAML: "alarms: {}"}}}
	for i := range 100 {
		forged.Warnings = append(forged.Warnings, fmt.Sprint("two\nlines ", i))
	}
	s.members["w"].answer = forged.encode()
	a := s.members["a"]
	a.sync(t.Context(), true)
	if names, w := a.Store.Snapshot().Names(), warnings(a); len(names) > 0 || len(w) != maxWarnings ||
		strings.Contains(w[0], "\n") {
		t.Errorf("sections %v, status %q", names, w)
	}
}

func TestSnapshot_OverrideSkipsWhatDoesNotFit(t *testing.T) {
	file, err := config.ParseNode("file", []byte("node: a\ndata_dir: /data\nhttp_listen: ':5432'"))
	if err != nil {
		t.Fatal(err)
	}
	s := newSite(t)
	s.set("a", alarms+applications+vips, "1")
	stored := s.members["b"].Store.Snapshot()
	cfg, unfit := stored.Override(file)
	if len(cfg.VIPs) != 1 || len(cfg.Alarms.Webhooks) != 1 || cfg.Applications.Port != 0 || len(unfit) != 1 ||
		!strings.Contains(unfit.Warnings()[0], "conflicts with :5432 in http_listen") {
		t.Errorf("%+v, %q", cfg, unfit.Warnings())
	}
	for _, text := range []string{
		"alarms: {command: [/bin/sh]}", "alarms: {ca_file: /etc/shadow}", "alarms: {key_of_a_later_version: 1}", vips,
	} {
		cfg, unfit := stored.with(map[string]section{"alarms": {YAML: text}}).Override(file)
		if unfit["alarms"] == nil || len(config.Changed(cfg.Alarms, file.Alarms)) > 0 {
			t.Errorf("%s was used: %+v", text, cfg.Alarms)
		}
	}
}

func TestStore_RecoversFromDamage(t *testing.T) {
	s := newSite(t)
	s.set("a", alarms, "1")
	b := s.members["b"]
	for name := range b.Store.Snapshot().doc.Sections["alarms"].Files {
		if err := os.Truncate(filepath.Join(b.dir, dirName, name), 0); err != nil {
			t.Fatal(err)
		}
	}
	s.start("b", b.dir)
	s.expect("b", "token 1")
	if err := os.Truncate(filepath.Join(b.dir, dirName, documentName), 10); err != nil {
		t.Fatal(err)
	}
	s.start("b", b.dir)
	s.members["b"].sync(t.Context(), false)
	if stored, err := Read(b.dir); err != nil || !stored.Has("alarms") {
		t.Errorf("after a damaged document: %v, %v", stored.Names(), err)
	}
	outside := map[string]section{"alarms": {Version: Version{Epoch: 9}, Files: map[string][]byte{"../x.secret": nil}}}
	if changed, err := s.members["w"].Store.merge(outside); changed || err == nil {
		t.Error("stored a file outside the directory")
	}
}

func warnings(s *testMember) (all []string) {
	for _, c := range s.Conditions() {
		unapplied, _ := c.Params.(observed.UnappliedSettings)
		all = append(all, unapplied.Warnings...)
	}
	return all
}

func TestConditions_SayWhetherARestartSuffices(t *testing.T) {
	s := newSite(t)
	a, b := s.members["a"], s.members["b"]
	expect := func(observer *testMember, want healthcode.Need) {
		t.Helper()
		observer.sync(t.Context(), true)
		c := health.Report(observer.Conditions()).Get(healthcode.SettingsUnapplied, "b")
		if got := c.Get(healthcode.Needs); !c.Fails() || got != want {
			t.Errorf("%s reports %s for b, and the need %q; want a failure, and %q", observer.Name, c.Status, got, want)
		}
	}

	for suffices, want := range map[bool]healthcode.Need{true: healthcode.NeedsRestart, false: healthcode.NeedsOperator} {
		b.Warnings = func() ([]string, bool) { return []string{"a warning"}, suffices }
		expect(a, want)
		expect(b, want)
	}

	b.answer = []byte(`{"warnings":["from 0.7.0"]}`)
	expect(a, "")

	newer := map[string]Version{"alarms": {Epoch: 9}}
	b.answer = message{Versions: newer, Warnings: []string{"a warning"}, Need: healthcode.NeedsRestart}.encode()
	expect(a, healthcode.NeedsOperator)
}
