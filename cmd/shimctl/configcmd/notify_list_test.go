package configcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
)

// storedSettings is a node with these cluster settings. It keeps the last change.
type storedSettings struct {
	proto.UnimplementedSettingsControlServer
	yaml, fileYAML string
	changed        chan string
	// removes is what any change would remove.
	removes []string
}

func (s storedSettings) Preview(context.Context, *proto.ChangeSettingsRequest) (*proto.ChangeSettingsResponse, error) {
	return &proto.ChangeSettingsResponse{Changed: []string{"applications"}, Removed: s.removes}, nil
}

func (s storedSettings) Get(context.Context, *proto.GetSettingsRequest) (*proto.GetSettingsResponse, error) {
	return &proto.GetSettingsResponse{Yaml: []byte(s.yaml), FileYaml: []byte(s.fileYAML)}, nil
}

func (s storedSettings) Change(_ context.Context, in *proto.ChangeSettingsRequest) (
	*proto.ChangeSettingsResponse, error,
) {
	if in.GetGuarded() && !slices.Equal(in.GetAcceptedRemovals(), s.removes) {
		return &proto.ChangeSettingsResponse{Errors: []string{"not accepted"}}, nil
	}
	s.changed <- string(in.GetYaml())
	return &proto.ChangeSettingsResponse{Removed: s.removes}, nil
}

// serve returns the node's socket. The first members of the status report these services.
func (s storedSettings) serve(t *testing.T, services ...string) []string {
	status := Paired()
	for i, kinds := range services {
		status.AlarmChannels = append(status.AlarmChannels,
			&proto.AlarmChannels{Node: status.Nodes[i].Name, Kinds: strings.Fields(kinds)})
	}
	return []string{Serve(t, &FakeNode{OnStatus: Always(status)},
		func(g *grpc.Server) { proto.RegisterSettingsControlServer(g, s) })}
}

func TestNotifyList_PrintsNoSecret(t *testing.T) {
	const secrets = `alarms:
  ca_file: /sesame
  mail: {server: 'sesame:587', from: sesame@x.org, user: sesame, password_file: /sesame, helo: sesame.org,
    to: [me@x.org]}
  heartbeat: {url: 'https://sesame.org/sesame', url_file: /sesame}
  webhooks:
  - {service: ntfy, url: 'https://sesame.org/sesame?auth=sesame', user: sesame, password_file: /sesame}
  - {service: matrix, url_file: /sesame, token_file: /sesame, chat: sesame}
`
	for _, c := range []struct {
		stored storedSettings
		code   int
		want   string
	}{
		{storedSettings{yaml: secrets}, exitcode.OK, "alarms.webhooks.1"},
		{storedSettings{fileYAML: secrets}, exitcode.OK, "file"},
		{storedSettings{yaml: "alarms: {webhooks: 'https://sesame.org'}\n"}, exitcode.Failed, "stderr: can't read"},
		{storedSettings{yaml: "alarms: {sesame: 1}\n"}, exitcode.Failed, "stderr: can't read"},
	} {
		for _, format := range []string{"table", "json"} {
			r := shimctl.Invoke(t, c.stored.serve(t, "ntfy"), "", "alarms", "list", "-o", format)
			r.Expect(t, c.code, c.want)
			if output := fmt.Sprint(r); strings.Contains(output, "sesame") {
				t.Errorf("the output contains a secret:\n%s", output)
			}
		}
	}
}

func TestNotifyList_NamesEachSource(t *testing.T) {
	const shared = "alarms: {heartbeat: {url: 'https://example.org'}}\n"
	const header = "NAME SERVICE SOURCE "
	const heartbeat = header + "heartbeat heartbeat cluster settings: alarms.heartbeat"
	nodes := Paired().Nodes
	first, last := nodes[0].Name, nodes[2].Name

	for _, c := range []struct {
		yaml     string
		services []string
		want     string
	}{
		{"", []string{"", "", ""}, "No alarm channels were found. To add one: shimctl notify add ntfy"},
		{"", []string{"", "", "slack"}, header + "- slack configuration file of " + last},
		{"alarms: {}\n", []string{"", "", ""}, noClusterChannels},
		{shared, []string{"heartbeat", "heartbeat", "heartbeat"}, heartbeat},
		{shared, []string{"command heartbeat", "heartbeat", "heartbeat"},
			heartbeat + " - command configuration file of " + first},
		{shared, []string{"heartbeat", "heartbeat"},
			heartbeat + " The channels of " + last + " are unknown: it is unreachable, or has not reported them."},
		{shared, []string{"heartbeat", "heartbeat", "slack"},
			heartbeat + " " + last + " last reported other channels. If that persists, see shimctl status."},
	} {
		r := shimctl.Invoke(t, storedSettings{yaml: c.yaml}.serve(t, c.services...), "", "notify", "list")
		r.Expect(t, exitcode.OK)

		words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
		if words(r.Stdout) != words(c.want) {
			t.Errorf("with %q and %q, the list is:\n%swant: %s", c.yaml, c.services, r.Stdout, c.want)
		}
	}
}
