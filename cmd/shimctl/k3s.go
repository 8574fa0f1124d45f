package main

import (
	"github.com/spf13/cobra"

	"kineshim/internal/config"
)

func (a *app) k3sCommand() *cobra.Command {
	return group("k3s", "configure and use the k3s on this server",
		a.k3sInstallCommandCommand(), a.k3sConfigureCommand(),
		a.k3sKubeconfigCommand(),
		a.k3sMigrateCommand(), a.k3sLeaveCommand(), a.k3sRepairCommand(),
	)
}

// addConfigFlag adds --config to a k3s command, and marks it as being about this machine.
func addConfigFlag(cmd *cobra.Command, path *string) {
	cmd.Annotations = map[string]string{onlyHere: ""}
	cmd.Flags().StringVar(path, "config", config.DefaultNodeFile, "kineshim's configuration `file`")
}

// useSocketOf makes the command connect to the host's node, unless --socket names another.
func (a *app) useSocketOf(h k3sHost) {
	if len(a.sockets) == 0 {
		a.sockets = []string{h.cfg.ControlSocket}
	}
}
