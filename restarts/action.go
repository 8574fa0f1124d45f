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
		needsMore := func(warning string) bool {
			return !strings.Contains(warning, healthcode.PhraseRestartToApply) &&
				!strings.Contains(warning, healthcode.PhraseNotPreloaded)
		}
		return !slices.ContainsFunc(c.Lines(), needsMore)
	case healthcode.K3sCertificateExpired:
		return a == K3s // a reboot needs a server that can take the pods
	}
	return false
}
