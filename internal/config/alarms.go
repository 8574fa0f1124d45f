package config

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/mail"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Alarms configures who is notified when something needs attention. Data nodes and witnesses have
// the same keys. See package alarm.
type Alarms struct {
	Mail     AlarmMail      `yaml:"mail,omitempty"`
	Webhooks []AlarmWebhook `yaml:"webhooks,omitempty"`
	// Command is a program with its arguments.
	Command []string `yaml:"command,omitempty"`
	// Heartbeat is requested regularly while the datastore is available.
	Heartbeat AlarmHeartbeat `yaml:"heartbeat,omitempty"`
	// CAFile has certificate authorities that are trusted besides the system's, PEM.
	CAFile string `yaml:"ca_file,omitempty"`
	// NobodyServesAfter and NotArmedAfter are how long a problem must last before an alarm is sent; 0
	// selects the default. NobodyServesAfter has two defaults, so it must stay 0 unless an operator sets it.
	NobodyServesAfter time.Duration `yaml:"nobody_serves_after,omitempty"`
	NotArmedAfter     time.Duration `yaml:"not_armed_after,omitempty"`
}

// AlarmMail sends mail through an SMTP server.
type AlarmMail struct {
	// Server is host:port. Port 465 uses implicit TLS; other ports require STARTTLS, except on
	// loopback addresses and with AllowPlainText.
	Server string   `yaml:"server"`
	To     []string `yaml:"to"`
	// From is the sender; "" is the first of To.
	From string `yaml:"from,omitempty"`
	// User and PasswordFile log in; "": the server needs no login.
	User         string `yaml:"user,omitempty"`
	PasswordFile string `yaml:"password_file,omitempty"`
	// HELO is the name in the SMTP greeting; "": the machine's full name, or else its address.
	HELO string `yaml:"helo,omitempty"`
	// AllowPlainText accepts a server that doesn't offer STARTTLS.
	AllowPlainText bool `yaml:"allow_plain_text,omitempty"`
}

// Enabled reports whether mail is configured.
func (a AlarmMail) Enabled() bool {
	return a.Server != "" || len(a.To) > 0 || a.From != "" || a.User != "" || a.PasswordFile != "" || a.HELO != ""
}

// AlarmHeartbeat is the URL of a dead man's switch, which alerts when the requests stop.
type AlarmHeartbeat struct {
	URL     string `yaml:"url,omitempty"`
	URLFile string `yaml:"url_file,omitempty"`
	// Interval is the time between requests; 0 is the default.
	Interval time.Duration `yaml:"interval,omitempty"`
}

// Enabled reports whether a heartbeat is configured.
func (h AlarmHeartbeat) Enabled() bool { return h != AlarmHeartbeat{} }

// Webhook returns a webhook with the same URL, to which the same rules apply.
func (h AlarmHeartbeat) Webhook() AlarmWebhook { return AlarmWebhook{URL: h.URL, URLFile: h.URLFile} }

// AlarmWebhook posts to a URL.
type AlarmWebhook struct {
	// Service is one of the Alarm constants; "" posts plain JSON.
	Service string `yaml:"service,omitempty"`
	// URL is where to post. URLFile contains it instead, if the URL is a secret.
	URL     string `yaml:"url,omitempty"`
	URLFile string `yaml:"url_file,omitempty"`
	// TokenFile contains the token for the service.
	TokenFile string `yaml:"token_file,omitempty"`
	// User and PasswordFile are for HTTP basic authentication, instead of a token.
	User         string `yaml:"user,omitempty"`
	PasswordFile string `yaml:"password_file,omitempty"`
	// AllowPlainText permits sending the token or password to an http:// URL.
	AllowPlainText bool `yaml:"allow_plain_text,omitempty"`
	// Chat is Matrix's room ID, or Telegram's chat ID.
	Chat string `yaml:"chat,omitempty"`
}

// The values of AlarmWebhook.Service.
const (
	AlarmNtfy     = "ntfy"
	AlarmGotify   = "gotify"
	AlarmSlack    = "slack"
	AlarmMatrix   = "matrix"
	AlarmDiscord  = "discord"
	AlarmTelegram = "telegram"
)

const (
	// DefaultNobodyServesAfter is longer than a failover or the start of a server takes.
	DefaultNobodyServesAfter = 30 * time.Second
	// DefaultSiteUnreachableAfter replaces it for a remote witness that hears no server. It is enough for a
	// router's reboot.
	DefaultSiteUnreachableAfter = 5 * time.Minute
	// DefaultNotArmedAfter is enough for a reboot.
	DefaultNotArmedAfter = 5 * time.Minute
	// DefaultHeartbeatInterval keeps three members below Healthchecks' limit of five pings a minute.
	DefaultHeartbeatInterval = time.Minute
	// minAlarmAfter and maxAlarmAfter limit these three durations.
	minAlarmAfter, maxAlarmAfter = time.Second, 24 * time.Hour
	// maxAlarmTargets limits the mail addresses, and the webhooks.
	maxAlarmTargets = 10
)

// Enabled reports whether any notification is configured.
func (a Alarms) Enabled() bool {
	return a.Mail.Enabled() || len(a.Webhooks) > 0 || len(a.Command) > 0 || a.Heartbeat.Enabled()
}

// Files returns the files that the section names, by key.
func (a Alarms) Files() map[string]string {
	files := map[string]string{}
	for _, f := range filesIn(AlarmsSection, a) {
		if !f.Program {
			files[f.Key] = f.Path
		}
	}
	return files
}

func (m *fieldErrors) alarms(a Alarms) {
	if a.Mail.Enabled() {
		m.alarmMail(a.Mail)
	}
	if n := len(a.Webhooks); n > maxAlarmTargets {
		m.add("alarms.webhooks", "has %d entries; the limit is %d", n, maxAlarmTargets)
	}
	for i, w := range a.Webhooks {
		m.alarmWebhook(fmt.Sprintf("alarms.webhooks.%d", i), w)
	}
	if a.Heartbeat.Enabled() {
		m.alarmWebhook("alarms.heartbeat", a.Heartbeat.Webhook())
	}
	if len(a.Command) > 0 {
		m.dir("alarms.command", a.Command[0])
	}
	files := a.Files()
	for _, key := range slices.Sorted(maps.Keys(files)) {
		m.dir(key, files[key])
	}
	for _, d := range []struct {
		key string
		v   time.Duration
	}{
		{"alarms.nobody_serves_after", a.NobodyServesAfter}, {"alarms.not_armed_after", a.NotArmedAfter},
		{"alarms.heartbeat.interval", a.Heartbeat.Interval},
	} {
		if d.v != 0 && (d.v < minAlarmAfter || d.v > maxAlarmAfter) {
			m.add(d.key, "%v must be between %v and %v", d.v, minAlarmAfter, maxAlarmAfter)
		}
	}
}

func (m *fieldErrors) alarmMail(a AlarmMail) {
	m.hostPort("alarms.mail.server", a.Server)
	if n := len(a.To); n == 0 || n > maxAlarmTargets {
		m.add("alarms.mail.to", "has %d addresses; must have between 1 and %d", n, maxAlarmTargets)
	}
	for _, address := range a.To {
		m.mailAddress("alarms.mail.to", address)
	}
	if a.From != "" {
		m.mailAddress("alarms.mail.from", a.From)
	}
	if (a.User == "") != (a.PasswordFile == "") {
		m.add("alarms.mail", "user and password_file must be set together: set both, or neither if the server needs no "+
			"login")
	}
	if a.HELO != "" && !IsFullHostName(a.HELO) {
		m.add("alarms.mail.helo", "%q is not a fully qualified host name such as node1.example.org", a.HELO)
	}
}

// fullHostName is RFC 5321's Domain with at least two labels. The last one starts with a letter,
// which excludes IP addresses.
var fullHostName = regexp.MustCompile(`^(?i)([a-z0-9]([a-z0-9-]*[a-z0-9])?\.)+[a-z]([a-z0-9-]*[a-z0-9])?$`)

// IsFullHostName reports whether name is a fully qualified host name.
func IsFullHostName(name string) bool { return fullHostName.MatchString(name) }

func (m *fieldErrors) mailAddress(key, v string) {
	if a, err := mail.ParseAddress(v); err != nil || a.Address != v {
		m.add(key, "%q is not an email address such as me@example.org", v)
	}
}

// alarmNeeds has what each service needs besides a URL.
var alarmNeeds = map[string]struct{ token, chat, secretURL, allowsUser bool }{
	"": {allowsUser: true}, AlarmNtfy: {allowsUser: true}, AlarmGotify: {token: true},
	AlarmSlack: {secretURL: true}, AlarmDiscord: {secretURL: true},
	AlarmMatrix: {token: true, chat: true}, AlarmTelegram: {token: true, chat: true},
}

func (m *fieldErrors) alarmWebhook(key string, w AlarmWebhook) {
	needs, known := alarmNeeds[w.Service]
	if !known {
		m.add(key+".service", "unknown service %q; use ntfy, gotify, slack, matrix, discord or telegram, or leave it "+
			"out for plain JSON", w.Service)
		return
	}
	switch {
	case needs.secretURL && w.URL != "":
		m.add(key+".url", "anyone with this URL can post: write it to a file that only the service can read, and "+
			"set url_file to that file's path")
	case w.URL != "" && w.URLFile != "":
		m.add(key, "url and url_file are both set: remove one")
	case w.URL != "":
		if err := w.CheckURL(w.URL); err != nil {
			m.add(key+".url", "%w", err)
		}
	case w.URLFile == "" && w.Service != AlarmTelegram:
		m.add(key, "neither url nor url_file is set")
	}
	if needs.token && w.TokenFile == "" {
		m.add(key+".token_file", "required for %s: set it to a file that contains the access token", w.Service)
	}
	if needs.secretURL && w.TokenFile != "" {
		m.add(key+".token_file", "%s has no token besides the URL: remove it", w.Service)
	}
	switch {
	case w.User == "" && w.PasswordFile == "":
	case !needs.allowsUser:
		m.add(key, "%s takes no user or password_file: remove them", w.Service)
	case w.User == "" || w.PasswordFile == "":
		m.add(key, "user and password_file must be set together")
	case w.TokenFile != "":
		m.add(key, "password_file and token_file are both set: remove one")
	case strings.Contains(w.User, ":"):
		m.add(key+".user", "a user name can't contain a colon: put the password into password_file")
	}
	if needs.chat != (w.Chat != "") {
		m.add(key+".chat", "matrix needs a room ID here, telegram a chat ID, and other services don't use it")
	}
}

// CheckURL returns an error if messages can't be posted to the URL, which the error doesn't contain.
// Credentials travel in plain text only by explicit choice.
func (w AlarmWebhook) CheckURL(v string) error {
	u, err := url.Parse(v)
	switch {
	case err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" || strings.ContainsAny(v, " \t\r\n"):
		return errors.New("not a valid URL such as https://example.org/path")
	case u.User != nil:
		return errors.New("it contains a user or a password: use token_file, or user and password_file")
	case (w.TokenFile != "" || w.PasswordFile != "") && u.Scheme == "http" && !loopback(u.Hostname()) &&
		!w.AllowPlainText:
		return errors.New("others on the network could read the token or password: use https://, or set " +
			"allow_plain_text: true for this webhook")
	case w.Service == AlarmNtfy && strings.Trim(u.Path, "/") == "":
		return errors.New("the topic is missing, as in https://ntfy.sh/my-topic")
	}
	return nil
}

// IsLoopback reports whether the host of a host:port is this machine.
func IsLoopback(hostPort string) bool {
	host, _, err := net.SplitHostPort(hostPort)
	return err == nil && loopback(host)
}
