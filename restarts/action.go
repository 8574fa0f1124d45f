// Package restarts restarts or reboots the two servers, one after the other: on request, or in an
// update window. shimctl runs it as root on each server. See DESIGN.md.
package restarts

import (
	"slices"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// Action is what a server does in its turn. Each includes those before it.
type Action string

const (
	Kineshim Action = "kineshim"
	K3s      Action = "k3s"
	Reboot   Action = "reboot"
)

// wordings has an entry for each valid Action.
var wordings = map[Action]struct{ verb, flag, byHand string }{
	Kineshim: {"restart kineshim", "", "sudo systemctl restart kineshim"},
	K3s:      {"restart kineshim and k3s", " --k3s", "sudo systemctl restart kineshim k3s"},
	Reboot:   {"reboot", " --reboot", "sudo reboot"},
}

const (
	restartCommand = "sudo shimctl maintenance restart"
	// CancelCommand and FollowCommand are for messages.
	CancelCommand = restartCommand + " --cancel"
	FollowCommand = restartCommand + " --follow"
)

// Verb describes the action, as in "restart kineshim".
func (a Action) Verb() string { return wordings[a].verb }

// command returns what requests the action for both servers.
func (a Action) command() string { return restartCommand + wordings[a].flag }

// cures reports whether the action ends a failing condition of its server.
func (a Action) cures(c health.Condition) bool {
	switch c.Code {
	case healthcode.SettingsUnapplied:
		if need := c.Get(healthcode.Needs); need != "" {
			return need == healthcode.NeedsRestart
		}
		return !slices.ContainsFunc(c.Lines(), outlastsRestartOn070)
	case healthcode.K3sCertificateExpired:
		return a == K3s // a reboot needs a server that can take the pods
	}
	return false
}

// outlastsRestartOn070 reads a warning of 0.7.0, which doesn't set healthcode.Needs. Otherwise a setting
// that waits for a restart would block the restart that completes the upgrade.
func outlastsRestartOn070(warning string) bool {
	return !strings.Contains(warning, "the service must be restarted to apply ") &&
		!strings.Contains(warning, "isn't preloaded yet")
}
