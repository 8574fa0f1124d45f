package settings

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"kineshim/internal/config"
)

// remove requires an error that contains refusal, or none if that is "".
func (s *site) remove(via, name, refusal string) error {
	s.t.Helper()
	_, _, err := s.members[via].RemoveChannel(s.t.Context(), name)
	if (err == nil) != (refusal == "") || !strings.Contains(fmt.Sprint(err), refusal) {
		s.t.Errorf("RemoveChannel(%s) = %v; want the refusal %q", name, err, refusal)
	}
	return err
}

// inEffect returns the alarms of a member whose file has a webhook of its own.
func (s *site) inEffect(member string) config.Alarms {
	s.t.Helper()
	file := config.Node{Alarms: config.Alarms{Webhooks: []config.AlarmWebhook{{URL: "https://example.org/file"}}}}
	cfg, unfit := s.members[member].Store.Snapshot().override(file, func(config.Node) error { return nil })
	if len(unfit) > 0 {
		s.t.Fatal(unfit.Warnings())
	}
	return cfg.Alarms
}

func (s *site) channelNames(member string) (names []string) {
	for _, c := range ChannelsOf(s.inEffect(member)) {
		names = append(names, c.Name)
	}
	return names
}

const everyChannel = `alarms:
  mail: {server: 'example.org:587', user: me, password_file: /pw, allow_plain_text: true, to: [a@x.org, b@x.org]}
  heartbeat: {url: 'https://example.org/beat', interval: 5m}
  webhooks:
  - {url: 'https://example.org/1'}
  - {url: 'https://example.org/2', token_file: /token}
  - {service: telegram, chat: '1', token_file: /token}
  - {service: telegram, chat: '2', token_file: /token}
`

func TestRemoveChannel_RemovesOnlyThatOneInAnyOrder(t *testing.T) {
	for seed := range uint64(5) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := newSite(t)
		s.set("a", everyChannel, "1")

		for want := s.channelNames("a"); len(want) > 0; {
			i, via := random.IntN(len(want)), []string{"a", "b"}[random.IntN(2)]
			s.remove(via, want[i], "")
			s.remove(via, want[i], "the cluster settings have no")
			want = slices.Delete(want, i, i+1)

			for member := range s.members {
				if got := s.channelNames(member); !slices.Equal(got, want) {
					t.Fatalf("seed %d: %s has the channels %q; want %q", seed, member, got, want)
				}
			}
		}

		s.expect("a b w")
		if text := s.members["w"].Store.Snapshot().Text(); text != "alarms: {}\n" {
			t.Errorf("seed %d: the witness is left with:\n%s", seed, text)
		}
	}
}

func TestRemoveChannel_RefusesWhatItCannotIdentify(t *testing.T) {
	s := newSite(t)
	s.remove("a", "webhook", "configuration file")
	if !s.inEffect("w").Enabled() {
		t.Error("a refusal has overridden the file's alarms")
	}

	s.set("a", everyChannel, "1")
	s.remove("a", "telegram", "several channels")
	s.remove("a", "mail", "a@x.org, b@x.org")
	s.remove("a", "", "no such channel")
	if err := s.remove("a", "https://example.org/1", "no such channel"); strings.Contains(fmt.Sprint(err), "example") {
		t.Errorf("the error contains the URL: %v", err)
	}
	if names := s.channelNames("w"); len(names) != 7 {
		t.Errorf("the channels after the refusals are %q", names)
	}
}

func TestRemoveChannel_KeepsAConcurrentAddition(t *testing.T) {
	for range 10 {
		s := newSite(t)
		s.set("a", strings.Replace(alarms, "{", "{not_armed_after: 1h, ", 1), "1")

		var changing, bothHaveRead sync.WaitGroup
		bothHaveRead.Add(2)
		for _, name := range []string{"a", "b"} {
			meet := sync.OnceFunc(func() { bothHaveRead.Done(); bothHaveRead.Wait() })
			s.members[name].Check = func(context.Context, Snapshot, []string) error { meet(); return nil }
		}
		changing.Go(func() { s.add("a", secretHook, "https://example.org/new", "") })
		changing.Go(func() { s.remove("b", "webhook", "") })
		changing.Wait()

		got := s.inEffect("a")
		if len(got.Webhooks) != 1 || got.Webhooks[0].URLFile == "" || got.NotArmedAfter == 0 {
			t.Fatalf("the alarms are %+v; want only the new webhook, and the delay", got)
		}
	}
}
