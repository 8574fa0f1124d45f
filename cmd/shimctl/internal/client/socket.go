package client

import "kineshim/internal/config"

// configuredSocket returns the control socket of the server that file configures, or DefaultSocket if the
// file is unreadable or names none.
func configuredSocket(file string) string {
	text, err := config.Read(file)
	if err != nil {
		return DefaultSocket
	}

	node, _ := config.ParseNode(file, text) // a mistake in another key must not hide a running daemon
	if node.DataDir == "" {
		return DefaultSocket
	}
	return node.ControlSocket
}

// serviceSocket returns the control socket of this machine's kineshim service.
func serviceSocket() string { return configuredSocket(config.DefaultNodeFile) }
