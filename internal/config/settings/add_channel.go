package settings

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"kineshim/internal/cli/textinput"
	"kineshim/internal/config"
)

// AddChannel is like Change, but keeps the present alarms, and adds the channel in text to them.
// Adding the same channel again changes nothing.
func (s *Server) AddChannel(ctx context.Context, text []byte, files map[string][]byte) (
	changed, members []string, err error,
) {
	parsed, err := config.ParseSections("the channel", text)
	if err != nil {
		return nil, nil, unchanged(err)
	}
	channel := parsed.Override(config.Node{}).Alarms

	return s.changeChannels(ctx, func(before Snapshot, others []exchanged) (Change, error) {
		if err := s.checkOverridesNoAlarms(before, others); err != nil {
			return Change{}, err
		}

		all, err := before.channels()
		if err != nil {
			return Change{}, err
		}
		maps.Copy(all.files, files)

		if err := all.add(channel); err != nil {
			return Change{}, err
		}
		return all.change(), nil
	})
}

// Overridable reports whether a file's alarms have anything that the cluster's would override.
func Overridable(file config.Alarms) bool {
	return slices.Contains(config.SectionsOf(config.Node{Alarms: file}).Names, config.AlarmsSection)
}

// checkOverridesNoAlarms returns an error if a member may use the alarms in its own file.
func (s *Server) checkOverridesNoAlarms(stored Snapshot, others []exchanged) error {
	if stored.Has(config.AlarmsSection) { // the files are overridden already
		return nil
	}

	inFile := map[string]*bool{s.Name: s.fileHasAlarms()}
	for _, o := range others {
		if o.err != nil {
			return fmt.Errorf("%s is unreachable, and this could override alarms in its configuration file.\n"+
				"Try again when it is back, or %s", o.member.Name, setAll)
		}
		inFile[o.member.Name] = o.reply.FileHasAlarms
	}

	for _, name := range slices.Sorted(maps.Keys(inFile)) {
		if hasAlarms := inFile[name]; hasAlarms == nil || *hasAlarms {
			return fmt.Errorf("this would override the alarms in the configuration file of %s.\n"+
				"First copy that section, without command, into the cluster settings: shimctl config edit", name)
		}
	}
	return nil
}

func (c *channels) add(channel config.Alarms) error {
	switch {
	case channel.Mail.Enabled():
		return c.addMail(channel.Mail)
	case channel.Heartbeat.Enabled():
		return c.addHeartbeat(channel.Heartbeat)
	case len(channel.Webhooks) == 1:
		return c.addWebhook(channel.Webhooks[0])
	}
	return errors.New("the request must have one channel")
}

// addMail adds recipients if the account is the same.
func (c *channels) addMail(mail config.AlarmMail) error {
	if !c.Mail.Enabled() {
		c.Mail = mail
		return nil
	}

	account := func(m config.AlarmMail) config.AlarmMail {
		m.To, m.HELO, m.PasswordFile = nil, "", c.secret(m.PasswordFile)
		return m
	}
	if !reflect.DeepEqual(account(c.Mail), account(mail)) {
		return wouldReplace("the mail account at " + c.Mail.Server)
	}

	for _, to := range mail.To {
		if !slices.Contains(c.Mail.To, to) {
			c.Mail.To = append(c.Mail.To, to)
		}
	}
	return nil
}

func (c *channels) addHeartbeat(heartbeat config.AlarmHeartbeat) error {
	if !c.Heartbeat.Enabled() {
		c.Heartbeat = heartbeat
	}
	if c.resolved(c.Heartbeat.Webhook()) != c.resolved(heartbeat.Webhook()) {
		return wouldReplace("the heartbeat")
	}
	return nil
}

func (c *channels) addWebhook(hook config.AlarmWebhook) error {
	want := c.resolved(hook)
	if slices.ContainsFunc(c.Webhooks, func(w config.AlarmWebhook) bool { return c.resolved(w) == want }) {
		return nil
	}

	for i, w := range c.Webhooks {
		if have := c.resolved(w); have.Service == want.Service && have.URL == want.URL && have.Chat == want.Chat {
			return wouldReplace(fmt.Sprintf("alarms.webhooks.%d, which has the same destination", i))
		}
	}
	c.Webhooks = append(c.Webhooks, hook)
	return nil
}

// resolved returns the webhook with its secrets in place of their paths, for comparisons.
func (c *channels) resolved(w config.AlarmWebhook) config.AlarmWebhook {
	w.URL, w.URLFile = w.URL+c.secret(w.URLFile), ""
	w.TokenFile, w.PasswordFile = c.secret(w.TokenFile), c.secret(w.PasswordFile)
	return w
}

func (c *channels) secret(path string) string {
	return strings.TrimSpace(string(textinput.Lenient(c.files[path])))
}

func wouldReplace(what string) error {
	return fmt.Errorf("this would replace %s.\nFirst remove that with shimctl notify remove, "+
		"or change it with shimctl config edit", what)
}
