package k3sconfig

import (
	"cmp"
	"os"
	"slices"
	"strings"
)

// Setting returns the value that k3s would use for a flag; "" if it isn't set.
func (k Server) Setting(flag string) string {
	for _, lookup := range slices.Backward(k.sources) {
		if value, ok := lookup(flag); ok {
			return value
		}
	}
	return ""
}

// Enabled reports whether a boolean flag is on.
func (k Server) Enabled(flag string) bool {
	return slices.Contains(k.service.command, "--"+flag) || isOn(k.Setting(flag))
}

func isOn(value string) bool {
	return !slices.Contains([]string{"", "false", "0", "no", "off"}, strings.ToLower(value))
}

// NodeName returns the name of this machine's Node.
func (k Server) NodeName() (string, error) {
	name := k.Setting("node-name")
	if name != "" {
		return strings.ToLower(name), nil
	}
	name, err := os.Hostname()
	return strings.ToLower(name), err
}

// EffectiveTokens returns the tokens that k3s would run with after a restart. Without a configured
// server token it keeps its last one, but it doesn't keep an agent token.
func (k Server) EffectiveTokens() Tokens {
	return Tokens{Server: cmp.Or(k.Configured.Server, k.Stored.Server), Agent: k.Configured.Agent}.Short()
}

// APIPort returns the port of k3s's API server.
func (k Server) APIPort() string { return k.Flags().Shared("https-listen-port") }
