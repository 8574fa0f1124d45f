package alarm

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"

	"kineshim/internal/config"
	"kineshim/internal/version"
)

// webhook posts to a URL.
type webhook struct {
	config.AlarmWebhook
	caFile string
}

// telegramURL is Telegram's Bot API.
const telegramURL = "https://api.telegram.org"

func (w webhook) send(ctx context.Context, msg Message) error {
	u, credential, err := w.secrets()
	if err != nil {
		return err
	}
	_, err = w.do(ctx, w.request(u, credential, msg))
	return redact(err, append(urlSecrets(u), credential, basicAuth(w.User, credential)))
}

func (w webhook) name() string { return cmp.Or(w.Service, "the server") }

// secrets returns the URL and the token or password, from the files that the configuration names.
func (w webhook) secrets() (u *url.URL, credential string, err error) {
	target := cmp.Or(w.URL, telegramURL)
	if w.URLFile != "" {
		if target, err = readSecret(w.URLFile); err != nil {
			return nil, "", err
		}
	}
	if err := w.CheckURL(target); err != nil {
		return nil, "", fmt.Errorf("the URL for %s: %w", w.name(), err)
	}
	if file := cmp.Or(w.TokenFile, w.PasswordFile); file != "" {
		if credential, err = readSecret(file); err != nil {
			return nil, "", err
		}
	}
	u, err = url.Parse(target)
	return u, credential, withoutURL(err)
}

// request builds the request that the service documents. Texts are escaped, so they can't mention
// users or become links or markup.
func (w webhook) request(u *url.URL, credential string, msg Message) request {
	q := request{method: http.MethodPost, url: u.String(), header: http.Header{}}
	switch {
	case w.User != "":
		q.header.Set("Authorization", "Basic "+basicAuth(w.User, credential))
	case w.Service == config.AlarmGotify:
		q.header.Set("X-Gotify-Key", credential)
	case credential != "" && w.Service != config.AlarmTelegram:
		q.header.Set("Authorization", "Bearer "+credential)
	}

	switch w.Service {
	case config.AlarmNtfy: // the topic is the last part of the URL
		topic := path.Base(u.Path)
		server := *u
		server.Path = strings.TrimSuffix(strings.TrimSuffix(u.Path, "/"), topic)
		q.url = server.String()
		q.body = map[string]any{"topic": topic, "title": msg.Headline, "message": msg.body,
			"priority": priority(msg, ntfyDefault, ntfyUrgent), "tags": []string{tag(msg)}}
	case config.AlarmGotify:
		if path.Base(u.Path) != "message" { // people enter the server's URL or the endpoint's
			q.url = u.JoinPath("message").String()
		}
		q.body = map[string]any{"title": msg.Headline, "message": msg.body,
			"priority": priority(msg, gotifyDefault, gotifyUrgent)}
	case config.AlarmSlack:
		q.body = map[string]any{"text": slackText.Replace(msg.Text), "mrkdwn": false}
	case config.AlarmDiscord:
		confirmed, query := *u, u.Query()
		query.Set("wait", "true") // otherwise Discord reports success for a message that it fails to save
		confirmed.RawQuery = query.Encode()
		q.url = confirmed.String()
		q.header.Set("User-Agent", "DiscordBot (kineshim, "+version.Version+")") // it may block other forms
		text := cut(markdown.Replace(msg.Text), maxDiscord)
		q.body = map[string]any{"content": text, "allowed_mentions": map[string]any{"parse": []string{}},
			"flags": suppressEmbeds}
	case config.AlarmMatrix:
		q.method = http.MethodPut
		room := u.JoinPath("_matrix/client/v3/rooms", url.PathEscape(w.Chat))
		q.url = room.JoinPath("send/m.room.message", transactionID(w.Chat, msg)).String()
		q.body = map[string]any{"msgtype": "m.text", "body": msg.Text, "m.mentions": map[string]any{}}
	case config.AlarmTelegram:
		q.url = u.JoinPath("bot"+credential, "sendMessage").String()
		text := strings.ReplaceAll(msg.Text, "@", "@\u2060") // an invisible character keeps it from being a mention
		q.body = map[string]any{"chat_id": w.Chat, "text": text,
			"link_preview_options": map[string]any{"is_disabled": true}}
	default:
		q.body = msg
	}
	return q
}

const (
	// maxDiscord is Discord's message limit, in characters.
	maxDiscord = 2000
	// suppressEmbeds is Discord's flag for messages without previews of links.
	suppressEmbeds = 4
	// The urgent priorities make a phone ring or show a pop-up.
	ntfyDefault, ntfyUrgent     = 3, 5
	gotifyDefault, gotifyUrgent = 5, 8
)

var (
	slackText = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")
	markdown  = strings.NewReplacer(`\`, `\\`, "*", `\*`, "_", `\_`, "~", `\~`, "`", "\\`", "|", `\|`, ">", `\>`,
		"<", `\<`, "#", `\#`, "[", `\[`)
)

// transactionID is the same for each attempt to send an alarm, so that Matrix drops a retry of one
// whose response was lost. Alarms contain their times; test messages don't, and must all arrive.
func transactionID(room string, msg Message) string {
	if msg.Kind == Trial {
		return rand.Text()
	}
	sum := sha256.Sum256([]byte(room + "\n" + msg.Text))
	return hex.EncodeToString(sum[:16])
}

// priority is urgent whenever action is required. A closing message may be the only one that says so.
func priority(msg Message, normal, urgent int) int {
	if msg.Act {
		return urgent
	}
	return normal
}

// tag returns the emoji that ntfy shows before the title. It agrees with the line below the title.
func tag(msg Message) string {
	switch {
	case msg.Act:
		return "warning"
	case msg.unsure:
		return "grey_question"
	case msg.State == stateFiring:
		return "information_source"
	}
	return "white_check_mark"
}

func (w webhook) destination() string {
	u, credential, err := w.secrets()
	if err != nil { // each delivery reports that
		return w.URL + w.URLFile
	}
	return u.String() + w.Chat + credential
}
