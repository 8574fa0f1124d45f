package config

import (
	"strings"
	"testing"
)

func TestAlarms_RejectsInvalidSettings(t *testing.T) {
	for _, c := range []struct{ alarms, want string }{
		{"{}", ""},
		{"{mail: {server: smtp.example.org:587, to: [me@example.org]}}", ""},
		{"{mail: {server: smtp.example.org:587, to: [me@example.org], user: me, password_file: /p}, command: " +
			"[/usr/local/bin/tell, now]}", ""},
		{"{webhooks: [{url: 'https://example.org/x'}, {service: ntfy, url: 'http://192.0.2.1/topic'}, {service: " +
			"slack, url_file: /s}]}", ""},
		{"{webhooks: [{service: telegram, token_file: /t, chat: '-1'}, {service: matrix, url: " +
			"'https://m.example.org', token_file: /t, chat: '!r:m'}]}", ""},
		{"{mail: {server: smtp.example.org, to: ['Me <me@example.org>']}}",
			"alarms.mail.server: \"smtp.example.org\" is not host:port|alarms.mail.to: \"Me <me@example.org>\" is " +
				"not an email address"},
		{`{mail: {server: "smtp.example.org:587", to: ["me@example.org\r\nBcc: x@example.org"], user: me}}`,
			"is not an email address|user and password_file must be set together"},
		{"{mail: {from: me@example.org}}", "alarms.mail.server|0 addresses"},
		{"{webhooks: [{service: pager, url: 'https://example.org'}]}", "unknown service \"pager\""},
		{"{webhooks: [{}]}", "neither url nor url_file"},
		{"{webhooks: [{url: 'https://example.org', url_file: /u}]}", "both set"},
		{"{webhooks: [{service: discord, url: 'https://discord.com/api/webhooks/1/secret'}]}",
			"anyone with this URL can post"},
		{"{webhooks: [{url: 'https://me:secret@example.org/'}]}", "use token_file"},
		{"{webhooks: [{url: 'http://example.org/', token_file: /t}]}", "others on the network could read the token"},
		{"{webhooks: [{url: 'example.org/x'}]}", "not a valid URL"},
		{"{webhooks: [{service: ntfy, url: 'https://ntfy.sh/'}]}", "the topic is missing"},
		{"{webhooks: [{service: matrix, url: 'https://example.org'}]}", "required for matrix|matrix needs a room ID"},
		{"{webhooks: [{url: 'https://example.org', chat: x}]}", "other services don't use it"},
		{"{command: [tell], ca_file: ca.pem}", "alarms.command: \"tell\" is not an absolute path|alarms.ca_file: " +
			"\"ca.pem\" is not"},
		{"{not_armed_after: 100ms, nobody_serves_after: 100h}",
			"alarms.not_armed_after: 100ms must be between|alarms.nobody_serves_after: 100h0m0s must be between"},
		{"{mail: {server: 'relay.lan:25', to: [me@example.org], allow_plain_text: true, helo: a.example.org}}", ""},
		{"{mail: {server: 'relay.lan:25', to: [me@example.org], helo: pi}}", "alarms.mail.helo|fully qualified"},
		{"{webhooks: [{service: ntfy, url: 'https://n.lan/t', user: me, password_file: /p}]}", ""},
		{"{webhooks: [{service: ntfy, url: 'http://n.lan/t', user: me, password_file: /p}]}", "allow_plain_text: true"},
		{"{webhooks: [{service: ntfy, url: 'https://n.lan/t', user: me}]}", "must be set together"},
		{"{webhooks: [{service: ntfy, url: 'https://n.lan/t', user: 'me:secret', password_file: /p}]}", "colon"},
		{"{webhooks: [{url: 'https://n.lan/t', user: me, password_file: /p, token_file: /t}]}", "both set"},
		{"{webhooks: [{service: gotify, url: 'http://g.lan', token_file: /t, allow_plain_text: true}]}", ""},
		{"{webhooks: [{service: gotify, url: 'http://g.lan', token_file: /t}]}", "allow_plain_text: true"},
		{"{webhooks: [{service: gotify, url: 'https://g.lan', user: me, password_file: /p}]}",
			"required for gotify|gotify takes no user"},
		{"{heartbeat: {url: 'http://kuma.lan:3001/api/push/x?status=up&msg=OK&ping=', interval: 30s}}", ""},
		{"{heartbeat: {interval: 30s}}", "alarms.heartbeat: neither url nor url_file"},
		{"{heartbeat: {url: hc-ping.com/secret, interval: 1ms}}", "alarms.heartbeat.url|alarms.heartbeat.interval"},
		{"{heartbeat: {url_file: hc.url}}", "alarms.heartbeat.url_file"},
		{"{slack: {}}", "unknown key \"slack\""},
	} {
		_, err := load1(t, good+"alarms: "+c.alarms+"\n")
		_, other := ParseWitness("w.yaml", []byte("node: w\ndata_dir: /w\nlisten: :2384\nalarms: "+c.alarms+"\n"))
		for _, err := range []error{err, other} {
			if (err == nil) != (c.want == "") {
				t.Errorf("%s: %v", c.alarms, err)
				continue
			}
			for want := range strings.SplitSeq(c.want, "|") {
				if err != nil && !strings.Contains(err.Error(), want) {
					t.Errorf("%s: no %q in\n%v", c.alarms, want, err)
				}
			}
			if err != nil && strings.Contains(err.Error(), "secret") {
				t.Errorf("the error has a secret: %v", err)
			}
		}
	}
}
