// Package k3shost reads what a server's files say about its kineshim and its k3s.
package k3shost

import (
	"fmt"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/config/settings"
	"kineshim/internal/process/service"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3ssetup"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// Host is a data node's machine, as the k3s commands see it.
type Host struct {
	// Config is kineshim's configuration, with all members' addresses.
	Config config.Node
	K3s    k3sconfig.Server
	// Settings is nil if kineshim hasn't configured k3s here.
	Settings *k3ssetup.Settings
}

// Load reads this machine's files. configPath is kineshim's configuration.
func Load(a *command.App, configPath string) (h Host, err error) {
	defer func() { err = service.ExplainRoot(err, "shimctl k3s") }()
	if a.IsRemote() {
		return h, exitcode.Errorf(exitcode.Usage, "the k3s commands work on this machine's files: run them on a server, "+
			"without --credentials")
	}
	h.Config, err = config.LoadNode(configPath)
	if _, err = configcheck.Parsed(err); err != nil { // doctor reports misread values
		return h, err
	}
	id, err := member.LoadIdentity(h.Config.DataDir)
	if err != nil {
		return h, fmt.Errorf("%w. All three machines must have joined: see shimctl status", err)
	}
	if err := join.CompleteMembers(&h.Config, id); err != nil {
		return h, err
	}
	stored, err := settings.Read(h.Config.DataDir)
	if err != nil {
		return h, err
	}
	h.Config, _ = stored.Override(h.Config) // as the service does; doctor reports sections that don't fit
	if h.Settings, err = k3ssetup.LoadSettings(h.Config.DataDir); err != nil {
		return h, err
	}
	if h.K3s, err = k3sconfig.Inspect("/"); err != nil {
		return h, fmt.Errorf("read k3s's configuration: %w", err)
	}
	return h, nil
}
