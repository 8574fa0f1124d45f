package controlapi

import (
	"context"
	"strings"

	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	pb "kineshim/proto"
)

// settingsControl serves shimctl config. It is on the control socket only.
type settingsControl struct {
	pb.UnimplementedSettingsControlServer
	settings *settings.Server
	file     func() config.Node
}

// Get returns the cluster settings, and the sections that still come from this node's file.
func (c settingsControl) Get(_ context.Context, in *pb.GetSettingsRequest) (*pb.GetSettingsResponse, error) {
	stored, own := c.settings.Store.Snapshot(), config.SectionsOf(c.file())
	r := &pb.GetSettingsResponse{Yaml: []byte(stored.Text())}
	for _, name := range own.Names {
		if !stored.Has(name) {
			r.FileYaml = append(r.FileYaml, own.Text(name)...)
		}
	}
	if in.GetBackupFiles() {
		cfg, _ := stored.Override(c.file())
		r.Files = map[string][]byte{}
		for _, f := range cfg.BackupFiles() {
			if content, err := config.Read(f.Path); err == nil { // the caller reports a file that it needs
				r.Files[f.Path] = content
			}
		}
	}
	return r, nil
}

// Change changes the settings of all members.
func (c settingsControl) Change(ctx context.Context, in *pb.ChangeSettingsRequest) (*pb.ChangeSettingsResponse, error) {
	return c.edit(ctx, in, settings.Edit{Guarded: in.Guarded, Accepted: in.AcceptedRemovals})
}

// Preview returns what Change would do.
func (c settingsControl) Preview(ctx context.Context, in *pb.ChangeSettingsRequest) (
	*pb.ChangeSettingsResponse, error,
) {
	return c.edit(ctx, in, settings.Edit{DryRun: true})
}

func (c settingsControl) edit(ctx context.Context, in *pb.ChangeSettingsRequest, e settings.Edit) (
	*pb.ChangeSettingsResponse, error,
) {
	e.Change = settings.Change{YAML: in.Yaml, Files: in.Files, Unset: in.Unset, Undo: in.Undo}
	e.File = c.file()
	r, err := c.settings.Edit(ctx, e)
	if err != nil {
		return changeResponse(nil, nil, err)
	}
	return &pb.ChangeSettingsResponse{Changed: r.Changed, Members: r.Members, Removed: r.Removed}, nil
}

// AddChannel adds an alarm channel for all members.
func (c settingsControl) AddChannel(ctx context.Context, in *pb.ChangeSettingsRequest) (
	*pb.ChangeSettingsResponse, error,
) {
	return changeResponse(c.settings.AddChannel(ctx, in.Yaml, in.Files))
}

// RemoveChannel removes an alarm channel from all members.
func (c settingsControl) RemoveChannel(ctx context.Context, in *pb.RemoveChannelRequest) (
	*pb.ChangeSettingsResponse, error,
) {
	return changeResponse(c.settings.RemoveChannel(ctx, in.GetChannel()))
}

func changeResponse(changed, members []string, err error) (*pb.ChangeSettingsResponse, error) {
	if err != nil {
		return &pb.ChangeSettingsResponse{Errors: strings.Split(strings.ToValidUTF8(err.Error(), "?"), "\n")}, nil
	}
	return &pb.ChangeSettingsResponse{Changed: changed, Members: members}, nil
}
