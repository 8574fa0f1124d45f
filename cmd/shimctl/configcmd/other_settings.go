package configcmd

import (
	"fmt"
	"strings"

	"kineshim/internal/config"
	"kineshim/restarts"
	"kineshim/volumes"
)

// otherSettings are kept outside the cluster settings: in files, the datastore, the cluster record and
// Kubernetes' objects. show is the command that shows them.
var otherSettings = []struct{ what, show string }{
	{"this server's own keys", "sudo cat " + config.DefaultNodeFile},
	{"the witness's keys (run it there)", "sudo cat " + config.DefaultWitnessFile},
	{"whether failover is paused", "sudo shimctl status"},
	{"revoked operators", "sudo shimctl status -o json"},
	{"the update window", "sudo shimctl maintenance window"},
	{"whether it may reboot this server", "sudo ls " + restarts.AllowRebootFile},
	{"whether pods are moved", "sudo shimctl workloads"},
	{"whether images are pulled (pulls them)", "sudo shimctl images pull"},
	{"whether volumes are backed up", "sudo shimctl volumes"},
	{"other allowed volume directories", "sudo cat " + volumes.AllowedFile},
	{"kineshim/ annotations of claims", "sudo k3s kubectl describe pvc -A"},
	{"kineshim/ annotations of workloads", "sudo k3s kubectl describe deploy,sts,pods -A"},
	{"the service's environment", "systemctl cat kineshim"},
}

// otherSettingsComment is fixed text, so that config get also works while the datastore is unavailable.
func otherSettingsComment() string {
	width := 0
	for _, s := range otherSettings {
		width = max(width, len(s.what))
	}

	var b strings.Builder
	b.WriteString("# Settings that are kept elsewhere, and the command that shows each:\n")
	for _, s := range otherSettings {
		fmt.Fprintf(&b, "#   %-*s  %s\n", width, s.what, s.show)
	}
	return b.String()
}
