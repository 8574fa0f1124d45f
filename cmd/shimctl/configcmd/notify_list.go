package configcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/proto"
)

const noClusterChannels = `The cluster settings have no channels.
Those in the members' files stay off, except commands.
To add a channel: shimctl notify add ntfy
To use the members' files again: shimctl config unset alarms`

// commandService is the only channel that the cluster settings don't override.
const commandService = "command"

// The values of listedChannel.Source.
const fromCluster, fromFile = "cluster", "file"

// channelList is the output of notify list. It must not contain a secret, or any part of a URL.
type channelList struct {
	Channels []listedChannel `json:"channels"`
	// OverridesFiles is true if the cluster settings have alarms, even empty ones.
	OverridesFiles bool `json:"overridesFiles"`
	// Unknown are the members that haven't reported their channels.
	Unknown []string `json:"unknown"`
	// Differing are the members whose last report doesn't match the cluster settings.
	Differing []string `json:"differing"`
}

// listedChannel has Name and Key if it is in the cluster settings, and Node if it is in a file.
type listedChannel struct {
	Name    string `json:"name,omitempty"`
	Service string `json:"service"`
	Source  string `json:"source"`
	Key     string `json:"key,omitempty"`
	Node    string `json:"node,omitempty"`
}

func newNotifyList(a *command.App) *cobra.Command {
	format := command.Table
	cmd := &cobra.Command{
		Use: "list", Short: "list the alarm channels, and where each is configured", Args: command.NoArgs,
		Long: `list prints the channels in the cluster settings, and the services that each member uses from its own
configuration file. It prints no URL, token or password.`,
		Example: `  sudo shimctl notify list`,
		RunE: withSettings(a, func(ctx context.Context, a *command.App, n *client.Node, _ []string) error {
			shared, overridesFiles, err := clusterChannels(ctx, a, n)
			if err != nil {
				return err
			}

			list := newChannelList(shared, overridesFiles, n.Status)
			if format == command.Table {
				return list.print(a.Stdout)
			}
			encoder := json.NewEncoder(a.Stdout)
			encoder.SetIndent("", "  ")
			return encoder.Encode(list)
		}),
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}

// clusterChannels returns the channels in the cluster settings, and whether those have the section.
func clusterChannels(ctx context.Context, a *command.App, n *client.Node) (_ []settings.Channel, isSet bool, _ error) {
	text, err := getSettings(ctx, a, n)
	if err != nil {
		return nil, false, err
	}

	sections, err := config.ParseSections("the cluster settings", text)
	if _, usable := errors.AsType[config.Misread](err); err != nil && !usable { // the error may quote a URL
		return nil, false, errors.New("this shimctl can't read the cluster settings: install the same version " +
			"as kineshim's, or use shimctl config get")
	}

	alarms := sections.Override(config.Node{}).Alarms
	return settings.ChannelsOf(alarms), slices.Contains(sections.Names, config.AlarmsSection), nil
}

// newChannelList adds what the members report to the channels in the cluster settings.
func newChannelList(shared []settings.Channel, overridesFiles bool, status *proto.StatusResponse) channelList {
	list := channelList{
		Channels: []listedChannel{}, OverridesFiles: overridesFiles, Unknown: []string{}, Differing: []string{},
	}

	var sharedServices []string
	for _, c := range shared {
		listed := listedChannel{Name: c.Name, Service: c.Service, Source: fromCluster, Key: c.Key}
		list.Channels = append(list.Channels, listed)
		sharedServices = append(sharedServices, c.Service)
	}

	reported := map[string][]string{}
	for _, member := range status.GetAlarmChannels() {
		reported[member.GetNode()] = member.GetKinds()
	}

	for _, member := range status.GetNodes() {
		name := member.GetName()
		services, known := reported[name]
		if !known {
			list.Unknown = append(list.Unknown, name)
			continue
		}

		var appliedServices []string
		for _, service := range services {
			if overridesFiles && service != commandService {
				appliedServices = append(appliedServices, service)
			} else {
				list.Channels = append(list.Channels, listedChannel{Service: service, Source: fromFile, Node: name})
			}
		}
		if !slices.Equal(distinct(appliedServices), distinct(sharedServices)) {
			list.Differing = append(list.Differing, name)
		}
	}
	return list
}

func distinct(all []string) []string { return slices.Compact(slices.Sorted(slices.Values(all))) }

func (l channelList) print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	if len(l.Channels) > 0 {
		fmt.Fprintln(w, "NAME\tSERVICE\tSOURCE")
	}

	hasShared := false
	for _, c := range l.Channels {
		source := "configuration file of " + c.Node
		if c.Source == fromCluster {
			source, hasShared = "cluster settings: "+c.Key, true
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", render.OrDash(c.Name), c.Service, source)
	}

	switch {
	case l.OverridesFiles && !hasShared:
		fmt.Fprintln(w, noClusterChannels)
	case len(l.Channels) == 0:
		fmt.Fprintln(w, "No alarm channels were found. To add one: shimctl notify add ntfy")
	}

	for _, name := range l.Unknown {
		fmt.Fprintf(w, "The channels of %s are unknown: it is unreachable, or has not reported them.\n", name)
	}
	for _, name := range l.Differing {
		fmt.Fprintf(w, "%s last reported other channels. If that persists, see shimctl status.\n", name)
	}
	return w.Flush()
}
