package k3scmd

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/internal/config"
	"kineshim/internal/process/service"
	"kineshim/k3s/k3sdata"
	"kineshim/k3s/k3ssetup"
	"kineshim/restarts"
)

func requireNoRollingRestart(ctx context.Context, a *command.App) error {
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()

	err = restarts.Store{KV: etcdserverpb.NewKVClient(n.Conn), Cluster: n.Status.GetClusterId()}.RequireIdle(ctx)
	if errors.Is(err, restarts.ErrInProgress) {
		return &exitcode.Error{Code: exitcode.Unsafe, Err: err}
	}
	return err
}

// printServerUpgrade prints the command that upgrades this server's k3s to the release version.
func printServerUpgrade(a *command.App, h k3shost.Host, c *k3sdata.Cluster, configPath, version string) error {
	if _, err := planServerInstall(h, c); err != nil {
		return err
	}

	name, err := h.K3s.NodeName()
	if err != nil {
		return fmt.Errorf("find this server's Node: %w", err)
	}
	if err := c.CheckServerUpgrade(name, version); err != nil {
		return exitcode.Errorf(exitcode.Unsafe, "%w", err)
	}

	upgrade, err := k3ssetup.ServerUpgradeCommand(version, h.K3s)
	if err != nil {
		return exitcode.Errorf(exitcode.Unsafe, "%w", err)
	}

	// A pending restart of PostgreSQL doesn't keep the other server's k3s from taking over.
	wait := "shimctl wait --for healthy --ignore-restart-needed"
	if configPath != config.DefaultNodeFile {
		wait += " --socket " + service.ShellQuote(h.Config.ControlSocket)
	}
	_, err = fmt.Fprintln(a.Stdout, wait+" && "+upgrade)
	return err
}

// printAgentUpgrade prints the command that upgrades an agent's k3s to the release version.
func printAgentUpgrade(a *command.App, h k3shost.Host, c *k3sdata.Cluster, version string, keepBalancer bool) error {
	if err := c.CheckAgentUpgrade(version); err != nil {
		return exitcode.Errorf(exitcode.Unsafe, "%w", err)
	}

	fmt.Fprintln(a.Stderr, "shimctl: k3s's installer replaces the agent's k3s-agent.service and its .env file. "+
		"First move your own options from there to /etc/rancher/k3s/config.yaml, and variables to /etc/default/k3s-agent")
	return printAgentInstall(a, h, version, keepBalancer)
}
