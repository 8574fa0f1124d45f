package settings

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/config"
)

const removeFromFile = "To remove a channel from a member's configuration file, edit that file, and reload: " +
	"see docs/reference/configuration.md#reload"

// RemoveChannel is like Change, but removes only the channel with that name, or the only one of that
// service. Errors don't repeat the name, because an operator may have given a URL instead.
func (s *Server) RemoveChannel(ctx context.Context, name string) (changed, members []string, err error) {
	// A second attempt must not choose another channel of the same service.
	var chosen Channel

	return s.changeChannels(ctx, func(before Snapshot, _ []exchanged) (Change, error) {
		all, err := before.channels()
		if err != nil {
			return Change{}, err
		}

		if chosen.Name == "" {
			if chosen, err = choose(ChannelsOf(all.Alarms), name); err != nil {
				return Change{}, err
			}
		}
		if !before.Has(config.AlarmsSection) {
			return Change{}, errors.New("the alarms were unset meanwhile: see shimctl notify list")
		}

		all.remove(chosen)
		return all.change(), nil
	})
}

func choose(all []Channel, name string) (Channel, error) {
	matching := slices.DeleteFunc(slices.Clone(all), func(c Channel) bool { return c.Name != name && c.Service != name })

	switch {
	case len(all) == 0:
		return Channel{}, errors.New("the cluster settings have no alarm channels.\n" + removeFromFile)
	case len(matching) == 0:
		return Channel{}, fmt.Errorf("the cluster settings have no such channel, only %s.\n%s",
			channelNames(all), removeFromFile)
	case len(matching) > 1:
		return Channel{}, fmt.Errorf("several channels match: %s.\n"+
			"Give one name from shimctl notify list, or use shimctl config edit", channelNames(matching))
	}
	return matching[0], nil
}

func channelNames(all []Channel) string {
	var names []string
	for _, c := range all {
		names = append(names, c.Name)
	}
	return strings.Join(names, ", ")
}

// remove also removes the mail account with its last recipient.
func (c *channels) remove(channel Channel) {
	switch channel.Service {
	case MailService:
		c.Mail.To = slices.DeleteFunc(c.Mail.To, func(to string) bool { return to == channel.Name })
		if len(c.Mail.To) == 0 {
			c.Mail = config.AlarmMail{}
		}
	case HeartbeatService:
		c.Heartbeat = config.AlarmHeartbeat{}
	default:
		c.Webhooks = slices.DeleteFunc(c.Webhooks, func(w config.AlarmWebhook) bool {
			return webhookName(w) == channel.Name
		})
	}
}
