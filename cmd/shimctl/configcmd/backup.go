package configcmd

import (
	"context"
	"strings"

	"kineshim/backup/backupflags"
	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/config"
	"kineshim/proto"
)

// BackupSettings returns the node's backup sections, and gives d the content of their files.
func BackupSettings(ctx context.Context, a *command.App, n *client.Node,
	d *backupflags.Destination) (config.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	r, err := proto.NewSettingsControlClient(n.Conn).Get(ctx, &proto.GetSettingsRequest{BackupFiles: true})
	if err != nil {
		return config.Node{}, client.ExplainCallError(n.Address, err)
	}
	d.NodeFiles = r.GetFiles()
	text := string(r.GetYaml()) + string(r.GetFileYaml())
	if strings.TrimSpace(text) == "" {
		return config.Node{}, nil
	}
	sections, err := config.ParseSections("the node's settings", []byte(text))
	return sections.Override(config.Node{}), err
}
