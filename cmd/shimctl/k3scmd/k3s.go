// Package k3scmd has the command k3s, which configures this server's k3s. Package k3smove has the
// steps of migrate, leave and repair.
package k3scmd

import (
	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/internal/config"
)

// NewK3s returns the command k3s.
func NewK3s(a *command.App) *cobra.Command {
	return command.Group("k3s", "configure and use the k3s on this server",
		newInstallCommand(a), newPrepare(a), newConfigure(a),
		newKubeconfig(a), newPrometheus(a),
		newMigrate(a), newLeave(a), newRepair(a),
	)
}

// addConfigFlag adds --config to a k3s command, and marks it as being about this machine.
func addConfigFlag(cmd *cobra.Command, path *string) {
	cmd.Annotations = map[string]string{command.OnlyHere: ""}
	cmd.Flags().StringVar(path, "config", config.DefaultNodeFile, "kineshim's configuration `file`")
}

// useSocketOf makes the command connect to the host's node, unless --socket names another.
func useSocketOf(a *command.App, h k3shost.Host) {
	if len(a.Sockets) == 0 {
		a.Sockets = []string{h.Config.ControlSocket}
	}
}
