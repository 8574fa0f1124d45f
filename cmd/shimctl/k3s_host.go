package main

import (
	"fmt"

	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/config/settings"
	"kineshim/internal/k3s/k3sconfig"
	"kineshim/internal/k3s/k3ssetup"
	"kineshim/internal/process/service"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// k3sHost is a data node's machine, as the k3s commands see it.
type k3sHost struct {
	// cfg is kineshim's configuration, with all members' addresses.
	cfg config.Node
	k3s k3sconfig.Server
	// settings is nil if kineshim hasn't configured k3s here.
	settings *k3ssetup.Settings
}

// loadK3sHost reads this machine's files. configPath is kineshim's configuration.
func (a *app) loadK3sHost(configPath string) (h k3sHost, err error) {
	defer func() { err = service.ExplainRoot(err, "shimctl k3s") }()
	if a.remote != nil {
		return h, exitWith(exitUsage, "the k3s commands work on this machine's files: run them on a server, "+
			"without --credentials")
	}
	h.cfg, err = config.LoadNode(configPath)
	if _, err = configcheck.Parsed(err); err != nil { // doctor reports misread values
		return h, err
	}
	id, err := member.LoadIdentity(h.cfg.DataDir)
	if err != nil {
		return h, fmt.Errorf("%w. All three machines must have joined: see shimctl status", err)
	}
	if err := join.CompleteMembers(&h.cfg, id); err != nil {
		return h, err
	}
	stored, err := settings.Read(h.cfg.DataDir)
	if err != nil {
		return h, err
	}
	h.cfg, _ = stored.Override(h.cfg) // as the service does; doctor reports sections that don't fit
	if h.settings, err = k3ssetup.LoadSettings(h.cfg.DataDir); err != nil {
		return h, err
	}
	if h.k3s, err = k3sconfig.Inspect("/"); err != nil {
		return h, fmt.Errorf("read k3s's configuration: %w", err)
	}
	return h, nil
}
