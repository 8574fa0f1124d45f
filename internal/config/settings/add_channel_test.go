package settings

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
)

// add requires an error that contains refusal, or none if that is "".
func (s *site) add(via, channel, secret, refusal string) (changed bool) {
	s.t.Helper()
	names, _, err := s.members[via].AddChannel(s.t.Context(), []byte("alarms: {"+channel+"}"),
		map[string][]byte{"/new": []byte(secret)})
	if (err == nil) != (refusal == "") || !strings.Contains(fmt.Sprint(err), refusal) {
		s.t.Errorf("AddChannel(%s) = %v; want the refusal %q", channel, err, refusal)
	}
	return len(names) > 0
}

const secretHook = "webhooks: [{url_file: /new}]"

func TestAddChannel_NeverReplacesOne(t *testing.T) {
	s := newSite(t)
	s.set("a", strings.Replace(alarms, "{", "{not_armed_after: 1h, ", 1), "1")
	const hook = "webhooks: [{url: 'https://example.org', token_file: /new}]"
	const mail = "mail: {server: 'example.org:587', user: me, password_file: /new, to: "

	for _, c := range []struct {
		channel, secret, refusal string
		changes                  bool
	}{
		{hook, "\ufefftoken 1\r\n", "", false},
		{hook, "token 2", "would replace", false},
		{secretHook, "https://example.org", "would replace", false},
		{mail + "[a@example.org]}", "pw", "", true},
		{mail + "[b@example.org]}", "pw", "", true},
		{mail + "[a@example.org]}", "pw", "", false},
		{mail + "[c@example.org]}", "other", "would replace", false},
		{"heartbeat: {url_file: /new}", "https://example.org/1", "", true},
		{"heartbeat: {url_file: /new}", "https://example.org/1", "", false},
		{"heartbeat: {url_file: /new}", "https://example.org/2", "would replace", false},
	} {
		if got := s.add("b", c.channel, c.secret, c.refusal); got != c.changes {
			t.Errorf("%s with %q: changed = %t", c.channel, c.secret, got)
		}
	}

	s.expect("a b w", "pw", "token 1", "https://example.org/1")
	if text := s.members["w"].Store.Snapshot().Text(); !strings.Contains(text, "not_armed_after: 1h") {
		t.Errorf("the delay is lost:\n%s", text)
	}
}

func TestAddChannel_RefusesIfAFileMayHaveAlarms(t *testing.T) {
	for refusal, prepare := range map[string]func(*testMember){
		"would override": func(m *testMember) { m.FileHasAlarms = func() bool { return true } },
		"the alarms in":  func(m *testMember) { m.FileHasAlarms = nil },
		"is unreachable": func(m *testMember) { m.down = true },
	} {
		for _, name := range []string{"b", "w"} {
			s := newSite(t)
			prepare(s.members[name])
			s.add("a", secretHook, "https://example.org/1", refusal)
			s.expect("a b w")

			s.set("a", alarms, "1")
			s.add("a", secretHook, "https://example.org/1", "")
		}
	}
}

func TestAddChannel_KeepsWhatOnlyTheWitnessHas(t *testing.T) {
	s := newSite(t)
	s.members["b"].down = true
	s.set("a", alarms, "1")
	s.start("a", t.TempDir())
	s.members["b"].down, s.primary, s.epoch = false, "b", 2

	s.add("b", secretHook, "https://example.org/1", "newer alarms")
	s.expect("w", "token 1")
}

func TestAddChannel_KeepsConcurrentOnes(t *testing.T) {
	for range 10 {
		s := newSite(t)
		var adding, bothHaveRead sync.WaitGroup
		bothHaveRead.Add(2)
		for _, name := range []string{"a", "b"} {
			meet := sync.OnceFunc(func() { bothHaveRead.Done(); bothHaveRead.Wait() })
			s.members[name].Check = func(context.Context, Snapshot, []string) error { meet(); return nil }
		}

		for i, via := range strings.Fields("a b a b a b") {
			adding.Go(func() { s.add(via, secretHook, fmt.Sprint("https://example.org/", i), "") })
		}
		adding.Wait()

		if text := s.members["a"].Store.Snapshot().Text(); strings.Count(text, "url_file") != 6 {
			t.Fatalf("want 6 channels in:\n%s", text)
		}
	}
}
