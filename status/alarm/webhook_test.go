package alarm

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"kineshim/internal/config"
)

// posted is a request as a service gets it.
type posted struct {
	method, path, token string
	body                map[string]any
}

// listen is a web server that keeps the last request and answers with the status.
func listen(t *testing.T, status int) (*httptest.Server, *posted) {
	var got posted
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		got = posted{method: r.Method, path: r.URL.RequestURI(), token: r.Header.Get("Authorization")}
		if key := r.Header.Get("X-Gotify-Key"); key != "" {
			got.token += "X-Gotify-Key " + key
		}
		if strings.HasPrefix(got.path, "/api/webhooks/") && !strings.HasPrefix(r.UserAgent(), "DiscordBot (") {
			t.Errorf("Discord may block the user agent %q", r.UserAgent())
		}
		if err := json.Unmarshal(b, &got.body); err != nil {
			t.Errorf("%v: %s", err, b)
		}
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(status)
		fmt.Fprint(w, "because\nof this")
	}))
	t.Cleanup(s.Close)
	return s, &got
}

func TestWebhook_RequestPerService(t *testing.T) {
	text := hostile().Text
	_, below, _ := strings.Cut(text, "\n\n")
	gotify := config.AlarmWebhook{Service: "gotify", TokenFile: "A1"}
	toGotify := map[string]any{"title": hostile().Headline, "message": below, "priority": 8.0}
	escaped := strings.NewReplacer("*b*", `\*b\*`, "`x`", "\\`x\\`", "<", `\<`, ">", `\>`, "[2J", `\[2J`)
	for _, c := range []struct {
		name, path string
		hook       config.AlarmWebhook
		want       posted
	}{
		{
			name: "ntfy", path: "/sub/topic", hook: config.AlarmWebhook{Service: "ntfy", TokenFile: "tk_1"},
			want: posted{"POST", "/sub/", "Bearer tk_1", map[string]any{
				"topic": "topic", "title": hostile().Headline, "message": below,
				"priority": 5.0, "tags": []any{"warning"},
			}},
		},
		{
			name: "ntfy with a password", path: "/topic",
			hook: config.AlarmWebhook{Service: "ntfy", User: "me", PasswordFile: secretFile(t, "sesame")},
			want: posted{"POST", "/", "Basic bWU6c2VzYW1l", map[string]any{
				"topic": "topic", "title": hostile().Headline, "message": below,
				"priority": 5.0, "tags": []any{"warning"},
			}},
		},
		{name: "gotify", hook: gotify, want: posted{"POST", "/message", "X-Gotify-Key A1", toGotify}},
		{name: "gotify, sub-path", path: "/g/", hook: gotify,
			want: posted{"POST", "/g/message", "X-Gotify-Key A1", toGotify}},
		{name: "gotify, endpoint", path: "/message", hook: gotify,
			want: posted{"POST", "/message", "X-Gotify-Key A1", toGotify}},
		{
			name: "slack", path: "/services/T/B/X", hook: config.AlarmWebhook{Service: "slack"},
			want: posted{"POST", "/services/T/B/X", "", map[string]any{
				"text": strings.NewReplacer("<", "&lt;", ">", "&gt;").Replace(text), "mrkdwn": false,
			}},
		},
		{
			name: "discord", path: "/api/webhooks/1/x?thread_id=7", hook: config.AlarmWebhook{Service: "discord"},
			want: posted{"POST", "/api/webhooks/1/x?thread_id=7&wait=true", "", map[string]any{
				"content":          escaped.Replace(text),
				"allowed_mentions": map[string]any{"parse": []any{}}, "flags": 4.0,
			}},
		},
		{
			name: "matrix", hook: config.AlarmWebhook{Service: "matrix", TokenFile: "syt_1", Chat: "!r:example.org"},
			want: posted{
				"PUT", "/_matrix/client/v3/rooms/%21r:example.org/send/m.room.message/ID", "Bearer syt_1",
				map[string]any{"msgtype": "m.text", "body": text, "m.mentions": map[string]any{}},
			},
		},
		{
			name: "telegram", hook: config.AlarmWebhook{Service: "telegram", TokenFile: "1:AB", Chat: "-100"},
			want: posted{"POST", "/bot1:AB/sendMessage", "", map[string]any{
				"chat_id": "-100", "text": strings.ReplaceAll(text, "@", "@\u2060"),
				"link_preview_options": map[string]any{"is_disabled": true},
			}},
		},
		{name: "plain JSON", path: "/hook", want: posted{"POST", "/hook", "", map[string]any{
			"kind": "nobody_serves", "state": "wrong", "headline": hostile().Headline, "act": true,
			"why": []any{hostile().Why[0]}, "do": []any{hostile().Do[0], hostile().Do[1]},
			"since": "2026-01-02T03:04:05Z", "node": "a", "cluster": "c-7f3a", "text": text}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, got := listen(t, 200)
			c.hook.URLFile = secretFile(t, s.URL+c.path)
			if c.hook.TokenFile != "" {
				c.hook.TokenFile = secretFile(t, c.hook.TokenFile)
			}
			if err := (webhook{c.hook, ""}).send(t.Context(), hostile()); err != nil {
				t.Fatal(err)
			}
			got.path = regexp.MustCompile("message/.*").ReplaceAllString(got.path, "message/ID")
			if fmt.Sprint(*got) != fmt.Sprint(c.want) {
				t.Errorf("got  %v\nwant %v", *got, c.want)
			}
		})
	}
}

func TestWebhook_ErrorsContainNoSecrets(t *testing.T) {
	hook := webhook{config.AlarmWebhook{Service: "telegram", TokenFile: secretFile(t, "sesame"), Chat: "1"}, ""}
	for status, want := range map[int]string{
		403: "rejected the message: 403 Forbidden: because of this", 302: "redirects (302 Found)",
	} {
		s, got := listen(t, status)
		hook.URL = s.URL
		err := hook.send(t.Context(), hostile())
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%v, want %q", err, want)
		}
		if got.method != "POST" {
			t.Errorf("the redirect was followed: %v", got)
		}
		s.Close()
		err = hook.send(t.Context(), hostile())
		if err == nil || !strings.Contains(err.Error(), "refused") || strings.Contains(err.Error(), "sesame") {
			t.Errorf("closed port: %v", err)
		}
	}
}

func TestWebhook_TrustsCAFile(t *testing.T) {
	s := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer s.Close()
	_, ca := localTLS(t)
	if err := (webhook{config.AlarmWebhook{URL: s.URL}, ca}).send(t.Context(), hostile()); err != nil {
		t.Error(err)
	}
	err := webhook{config.AlarmWebhook{URL: s.URL}, ""}.send(t.Context(), hostile())
	if err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("without it: %v", err)
	}
}

// Editors on Windows add a byte order mark, or write UTF-16.
func TestWebhook_ReadsWindowsEncodedFiles(t *testing.T) {
	_, ca := localTLS(t)
	pem, err := os.ReadFile(ca)
	if err != nil {
		t.Fatal(err)
	}
	wide := func(s string) string {
		return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00"
	}
	for name, save := range map[string]func(string) string{
		"with a mark":    func(s string) string { return "\ufeff" + s },
		"UTF-16":         wide,
		"ends of lines":  func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
		"as it is meant": func(s string) string { return s },
	} {
		path := filepath.Join(t.TempDir(), "a file")
		write := func(s string) {
			if err := os.WriteFile(path, []byte(save(s)), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write("sesame\n")
		if got, err := readSecret(path); got != "sesame" || err != nil {
			t.Errorf("%s: %q, %v", name, got, err)
		}
		write(string(pem))
		if _, err := trust(path); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	old := secretFile(t, "gr\xfc\xdfe") // not UTF-8, and right if the server expects it so
	if got, err := readSecret(old); got != "gr\xfc\xdfe" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
}

func TestTransactionID_SameOnlyForRetries(t *testing.T) {
	first, retry, other, test := hostile(), hostile(), hostile(), Message{Kind: Trial}
	other.Since = other.Since.Add(time.Hour)
	other.finish()
	if transactionID("!r", first) != transactionID("!r", retry) {
		t.Error("a retry has another ID")
	}
	if a, b := transactionID("!r", test), transactionID("!r", test); a == b ||
		transactionID("!r", first) == transactionID("!r", other) {
		t.Error("Matrix would drop a new message")
	}
}

func TestRetryAfter_Forms(t *testing.T) {
	date := func(d time.Duration) string { return anyTime.Add(d).Format(http.TimeFormat) }
	for _, c := range []struct {
		header, date, body string
		want               time.Duration
	}{
		{header: "120", want: 2 * time.Minute},
		{header: "1.5", want: 1500 * time.Millisecond},
		{header: date(3 * time.Minute), want: 3 * time.Minute},
		{header: date(50 * time.Minute), date: date(48 * time.Minute), want: 2 * time.Minute},
		{header: date(-time.Minute)},
		{header: date(72 * time.Hour), want: maxRetryAfter},
		{header: "99999999999999999999999", want: maxRetryAfter},
		{header: "-5"}, {header: "NaN"}, {header: "soon", body: "<html>"},
		{body: `{"ok":false,"parameters":{"retry_after":40}}`, want: 40 * time.Second},
		{body: `{"errcode":"M_LIMIT_EXCEEDED","retry_after_ms":2000}`, want: 2 * time.Second},
		{body: `{"retry_after":64.5,"global":false}`, want: 64500 * time.Millisecond},
	} {
		h := http.Header{"Retry-After": {c.header}, "Date": {c.date}}
		if got := retryAfter(h, []byte(c.body), anyTime); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
