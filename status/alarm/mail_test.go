package alarm

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/record"
	"kineshim/status/healthtest"
)

// hostile is a message with texts that would do harm if they were interpreted.
func hostile() Message {
	m := compose(NobodyServes, condition{Open: true, From: anyTime, Facts: Facts{
		Headline: "DATASTORE UNAVAILABLE\r\nBcc: all@example.org\x1b[2J\u202e",
		Why:      []string{"@everyone <!channel> *b* `x` $(reboot) ü"},
		Do:       []string{"check a\r\n.\r\nMAIL FROM:<x@example.org>"},
		Act:      true,
	}}, nil)
	m.Node, m.Cluster = "a", "c-7f3a"
	m.finish()
	return m
}

func secretFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(text+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestMailer_DeliversTextUnchanged(t *testing.T) {
	secure, ca := localTLS(t)
	for _, c := range []struct {
		name        string
		implicitTLS bool // TLS from the start
		caps        []string
		starttls    bool
	}{
		{"STARTTLS, PLAIN", false, []string{"STARTTLS", "AUTH PLAIN LOGIN"}, true},
		{"STARTTLS, LOGIN", false, []string{"STARTTLS", "AUTH LOGIN"}, true},
		{"TLS from the start", true, []string{"AUTH PLAIN"}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := serveSMTP(t, secure, c.implicitTLS, c.caps...)
			m := newMailer(config.AlarmMail{
				Server: s.ln.Addr().String(), To: []string{"me@example.org", "you@example.org"},
				User: "me", PasswordFile: secretFile(t, "sesame"),
			}, ca)
			if c.implicitTLS {
				_, m.tlsPort, _ = net.SplitHostPort(m.Server)
			}
			for _, x := range m.senders() {
				if err := x.send(t.Context(), hostile()); err != nil {
					t.Fatal(err)
				}
			}
			said, text := s.heard()
			for _, want := range []string{
				"MAIL FROM:<me@example.org>", "RCPT TO:<me@example.org>", "RCPT TO:<you@example.org>", "sesame", "QUIT",
			} {
				if !strings.Contains(said, want) {
					t.Errorf("no %q in\n%s", want, said)
				}
			}
			before, _, _ := strings.Cut(said, "sesame")
			if strings.Contains(before, "STARTTLS") != c.starttls || strings.Contains(said, "FROM:<x@example.org>") {
				t.Errorf("the client said\n%s", said)
			}
			checkMail(t, text)
		})
	}
}

func checkMail(t *testing.T, text string) {
	t.Helper()
	got, err := mail.ReadMessage(strings.NewReader(text))
	if err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	subject, err := new(mime.WordDecoder).DecodeHeader(got.Header.Get("Subject"))
	if want := "DATASTORE UNAVAILABLE Bcc: all@example.org [2J"; err != nil ||
		subject != want || len(got.Header["Bcc"]) > 0 {
		t.Errorf("subject %q, want %q; %v", subject, want, got.Header)
	}
	if _, err := got.Header.Date(); err != nil || !strings.HasSuffix(got.Header.Get("Message-ID"), "@example.org>") {
		t.Errorf("%v: %v", err, got.Header)
	}
	body, err := io.ReadAll(quotedprintable.NewReader(got.Body))
	if err != nil || strings.TrimSpace(strings.ReplaceAll(string(body), "\r\n", "\n")) != hostile().Text {
		t.Errorf("%v: %q, want %q", err, body, hostile().Text)
	}
}

func TestMailer_ExplainsFailures(t *testing.T) {
	secure, ca := localTLS(t)
	open, closed := serveSMTP(t, secure, false), serveSMTP(t, secure, false, "STARTTLS")
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	for name, c := range map[string]struct{ server, ca, password, want string }{
		"an unknown authority":    {closed.ln.Addr().String(), "", secretFile(t, "sesame"), "certificate"},
		"no file with a password": {open.ln.Addr().String(), ca, "/none", "/none"},
		"a server that hangs":     {silent.Addr().String(), ca, "", "timeout waiting for"},
	} {
		t.Run(name, func(t *testing.T) {
			to := config.AlarmMail{Server: c.server, To: []string{"me@example.org"}, PasswordFile: c.password}
			m := newMailer(to, c.ca)
			if c.password != "" {
				m.User = "me"
			}
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			if err := m.send(ctx, m.To[0], hostile()); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v, want %q", err, c.want)
			}
		})
	}
	if _, text := open.heard(); text != "" {
		t.Errorf("sent without a login: %s", text)
	}
}

// Debian's mail servers offer STARTTLS with a self-signed certificate.
func TestMailer_LocalServerNeedsNoCA(t *testing.T) {
	secure, _ := localTLS(t)
	s := serveSMTP(t, secure, false, "STARTTLS")
	m := newMailer(config.AlarmMail{Server: s.ln.Addr().String(), To: []string{"me@example.org"}}, "")
	if err := m.send(t.Context(), m.To[0], hostile()); err != nil {
		t.Error(err)
	}
	if _, text := s.heard(); text == "" {
		t.Error("nothing has arrived")
	}
}

// One mailbox no longer exists. The other recipients still get the message, exactly once.
func TestMailer_RejectedRecipientDoesNotBlockOthers(t *testing.T) {
	diskFull := View{Record: &record.Record{}, Report: health.Report{healthtest.FullDisk("a")}}
	for _, c := range []struct {
		to   []string
		want int // messages
	}{
		{[]string{"gone@example.org", "me@example.org"}, 1},
		{[]string{"gone@example.org"}, 0},
	} {
		s := serveSMTP(t, nil, false)
		notifier := New(Config{
			Settings: config.Alarms{Mail: config.AlarmMail{Server: s.ln.Addr().String(), From: "k@example.org", To: c.to}},
			File:     filepath.Join(t.TempDir(), "alarms.json"), Log: slog.New(slog.DiscardHandler),
			Self: record.Member{Name: "a"}, See: func() (View, bool) { return diskFull, true },
		})
		notifier.load(anyTime)
		for i := range 5 {
			notifier.step(t.Context(), anyTime.Add(time.Duration(i)*10*time.Minute))
		}
		said, text := s.heard()
		if n := strings.Count(said, "DATA"); n != c.want || strings.Contains(text, "nearly full") != (c.want > 0) {
			t.Errorf("%v: %d messages, want %d", c.to, n, c.want)
		}
		all, err := notifier.Try(t.Context())
		if err != nil || all[0].Target != "mail to gone@example.org" ||
			!strings.Contains(fmt.Sprint(all[0].Err), "550") {
			t.Errorf("%v: the test doesn't name the rejected recipient: %v, %v", c.to, all, err)
		}
	}
}

// A message that was accepted must not be sent again.
func TestMailer_SucceedsIfQuitHangs(t *testing.T) {
	s := serveSMTP(t, nil, false)
	s.hangs = true
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	m := newMailer(config.AlarmMail{Server: s.ln.Addr().String(), To: []string{"me@example.org"}}, "")
	err := m.send(ctx, m.To[0], hostile())
	if _, text := s.heard(); err != nil || text == "" {
		t.Errorf("%v, and the server has %q", err, text)
	}
}

func TestHeloName_FullNameOrAddressLiteral(t *testing.T) {
	for _, c := range []struct{ hostname, local, want string }{
		{"pi", "192.0.2.7", "[192.0.2.7]"},
		{"", "::ffff:192.0.2.7", "[192.0.2.7]"},
		{"pi", "fe80::1%eth0", "[IPv6:fe80::1]"},
		{"pi.local", "192.0.2.7", "[192.0.2.7]"},
		{"localhost.localdomain", "192.0.2.7", "[192.0.2.7]"},
		{"my_pi.example.org", "192.0.2.7", "[192.0.2.7]"},
		{"192.0.2.8", "192.0.2.7", "[192.0.2.7]"},
		{"Pi.example.org.", "192.0.2.7", "pi.example.org"},
	} {
		if got := heloName(c.hostname, netip.MustParseAddr(c.local)); got != c.want {
			t.Errorf("%q at %s: %q, want %q", c.hostname, c.local, got, c.want)
		}
	}
}

func TestMailer_Greeting(t *testing.T) {
	hostname, _ := os.Hostname()
	for helo, want := range map[string]string{
		"": heloName(hostname, netip.MustParseAddr("127.0.0.1")), "a.example.org": "a.example.org",
	} {
		s := serveSMTP(t, nil, false)
		m := newMailer(config.AlarmMail{Server: s.ln.Addr().String(), To: []string{"me@example.org"}, HELO: helo}, "")
		err := m.send(t.Context(), m.To[0], hostile())
		if said, _ := s.heard(); err != nil || !strings.HasPrefix(said, "EHLO "+want+"\n") {
			t.Errorf("%v; want EHLO %s in\n%s", err, want, said)
		}
	}
}

func TestMailer_PlainTextOnlyByChoice(t *testing.T) {
	secure, _ := localTLS(t)
	for _, c := range []struct {
		name, user string
		allow      bool
		caps       []string
		want       string // in the error
	}{
		{name: "no STARTTLS", want: "allow_plain_text: true"},
		{name: "no STARTTLS, with a login", user: "me", caps: []string{"AUTH PLAIN"}, want: "allow_plain_text: true"},
		{name: "self-signed", caps: []string{"STARTTLS"}, want: "certificate"},
		{name: "allowed", allow: true},
		{name: "allowed, with a login", allow: true, user: "me", caps: []string{"AUTH LOGIN"}},
		{name: "allowed, self-signed", allow: true, caps: []string{"STARTTLS"}},
	} {
		s := serveSMTP(t, secure, false, c.caps...)
		// 0.0.0.0 reaches the test's server on loopback, but counts as another machine.
		server := strings.Replace(s.ln.Addr().String(), "127.0.0.1", "0.0.0.0", 1)
		m := newMailer(config.AlarmMail{Server: server, To: []string{"me@example.org"}, AllowPlainText: c.allow,
			User: c.user, PasswordFile: secretFile(t, "sesame")}, "")
		err := m.send(t.Context(), m.To[0], hostile())
		said, text := s.heard()
		if (err == nil) != c.allow || (text != "") != c.allow || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %v, want %q; delivered: %v", c.name, err, c.want, text != "")
		}
		if strings.Contains(said, "sesame") != (c.allow && c.user != "") {
			t.Errorf("%s: the client said\n%s", c.name, said)
		}
	}
}

func TestNotifier_RetriesOnlyTheDeferredRecipient(t *testing.T) {
	s := serveSMTP(t, nil, false)
	to := []string{"me@example.org", "grey@example.org", "gone@example.org", "me@example.org"}
	c := newDiskAlarm(t, config.Alarms{Mail: config.AlarmMail{Server: s.ln.Addr().String(), To: to}})
	c.pass(10 * time.Minute)
	said, _ := s.heard()
	for line, want := range map[string]int{"TO:<me@": 1, "TO:<grey@": 2, "TO:<gone@": 1, "DATA": 2} {
		if got := strings.Count(said, line); got != want {
			t.Errorf("%q %d times, want %d", line, got, want)
		}
	}
	if f := c.Failures(); len(f) != 1 || f[0].Channel != "mail.2" || !strings.Contains(f[0].Error, "550") {
		t.Errorf("failures: %v", f)
	}
}

func TestAlarmState_RecipientsInheritSharedMailEntry(t *testing.T) {
	var b alarmState
	b.prepare("c", []string{"mail"}, anyTime)
	*b.Conditions[Disk] = condition{Open: true, Count: 1}
	b.markSent("mail", Disk, *b.Conditions[Disk], anyTime)
	b.prepare("c", []string{"mail.0", "mail.1"}, anyTime)
	for _, name := range []string{"mail.0", "mail.1"} {
		if due, _ := b.due(name, anyTime); len(due) > 0 {
			t.Errorf("%s gets %v again after an upgrade", name, due)
		}
	}
}
