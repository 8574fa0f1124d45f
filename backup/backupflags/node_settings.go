package backupflags

import (
	"context"
	"strings"

	"kineshim/internal/config"
	"kineshim/internal/rootjob"
	"kineshim/proto"
)

// NodeSettings returns the daemon's backup sections, and sets NodeFiles to the content of their files.
func (d *Destination) NodeSettings(ctx context.Context, daemon *rootjob.Daemon) (config.Node, error) {
	request := &proto.GetSettingsRequest{BackupFiles: true}
	r, err := rootjob.Call(ctx, daemon, proto.NewSettingsControlClient(daemon.Conn).Get, request)
	if err != nil {
		return config.Node{}, err
	}
	d.NodeFiles = r.GetFiles()

	text := string(r.GetYaml()) + string(r.GetFileYaml())
	if strings.TrimSpace(text) == "" {
		return config.Node{}, nil
	}
	sections, err := config.ParseSections("the node's settings", []byte(text))
	return sections.Override(config.Node{}), err
}
