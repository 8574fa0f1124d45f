package settings

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"

	"kineshim/internal/config"
)

// These services aren't values of config.AlarmWebhook.Service.
const MailService, HeartbeatService, JSONService = "mail", "heartbeat", "webhook"

// maxChannelAttempts exceeds the number of channels that can be added or removed at the same time.
const maxChannelAttempts = 25

// setAll is the remedy if a single channel can't be changed safely.
const setAll = "set all channels that you want with shimctl config edit; see docs/set-up/alarms.md"

// Channel is a destination of alarms. It contains no secret, and no part of a URL.
type Channel struct {
	// Name is the same on all members, and doesn't change when other channels come or go. So a
	// repeated removal can't hit another channel.
	Name    string
	Service string
	// Key is its place in the YAML.
	Key string
}

// ChannelsOf returns the channels in the alarms of the cluster settings.
func ChannelsOf(alarms config.Alarms) (all []Channel) {
	for i, to := range alarms.Mail.To {
		if !slices.Contains(alarms.Mail.To[:i], to) {
			all = append(all, Channel{to, MailService, "alarms.mail"})
		}
	}
	for i, w := range alarms.Webhooks {
		all = append(all, Channel{webhookName(w), webhookService(w), fmt.Sprint("alarms.webhooks.", i)})
	}
	if alarms.Heartbeat.Enabled() {
		all = append(all, Channel{HeartbeatService, HeartbeatService, "alarms.heartbeat"})
	}
	return all
}

func webhookService(w config.AlarmWebhook) string { return cmp.Or(w.Service, JSONService) }

// webhookName ends with a hash that is too short to confirm a guessed URL. The members' copies of a
// file differ only in their directory.
func webhookName(w config.AlarmWebhook) string {
	identity := []string{w.URL, filepath.Base(w.URLFile), filepath.Base(w.TokenFile), w.Chat}
	return fmt.Sprintf("%s-%.2x", webhookService(w), sha256.Sum256(fmt.Appendf(nil, "%q", identity)))
}

// channels are alarms with the content of their files, by path.
type channels struct {
	config.Alarms
	files map[string][]byte
}

// channels returns the stored alarms, which are empty if the section isn't set.
func (s Snapshot) channels() (channels, error) {
	all := channels{files: map[string][]byte{}}
	if !s.Has(config.AlarmsSection) {
		return all, nil
	}

	parsed, err := s.parse(config.AlarmsSection)
	if err != nil {
		return all, fmt.Errorf("read the present alarms: %w", err)
	}
	all.Alarms = parsed.Override(config.Node{}).Alarms

	for name, content := range s.doc.Sections[config.AlarmsSection].Files {
		all.files[filepath.Join(s.dir, name)] = content
	}
	return all, nil
}

// change stores the alarms even if they are empty. Without the section, each member would return to
// the alarms in its own file.
func (c *channels) change() Change {
	sections := config.SectionsOf(config.Node{Alarms: c.Alarms})
	return Change{YAML: []byte(sections.Text(config.AlarmsSection)), Files: c.files, conditional: true}
}

// changeChannels makes the change that compute derives from the newest alarms.
func (s *Server) changeChannels(ctx context.Context, compute func(Snapshot, []exchanged) (Change, error)) (
	changed, members []string, err error,
) {
	s.changing.Lock()
	defer s.changing.Unlock()
	others := s.sync(ctx, true)

	try := func(before Snapshot) (changed, members []string, _ error) {
		if err := checkNoNewerAlarms(before, others); err != nil {
			return nil, nil, unchanged(err)
		}
		c, err := compute(before, others)
		if err != nil {
			return nil, nil, unchanged(err)
		}
		return s.change(ctx, c, before, others)
	}

	for attempt := 1; ; attempt++ {
		before := s.Store.Snapshot()
		changed, members, err = try(before)
		if err == nil || attempt == maxChannelAttempts {
			return changed, members, err
		}

		// Repeat only if a change from the other server has come first.
		others = s.sync(ctx, true)
		if s.Store.Snapshot().alarmsVersion() == before.alarmsVersion() {
			return nil, nil, err
		}
	}
}

func (s Snapshot) alarmsVersion() Version { return s.doc.Sections[config.AlarmsSection].Version }

func checkNoNewerAlarms(stored Snapshot, others []exchanged) error {
	for _, o := range others {
		if o.reply.Versions[config.AlarmsSection].after(stored.alarmsVersion()) {
			return fmt.Errorf("this would replace newer alarms on %s.\nTry again when both servers are up, or %s",
				o.member.Name, setAll)
		}
	}
	return nil
}
