package healthcode

import "kineshim/internal/health"

const PartLeftOut health.Code = "part_left_out"

var partChecks = []Check{
	{Code: PartLeftOut, Scope: EachServer, Impact: health.Attention, Alarm: "health"},
}

// codesOf returns the codes of the checks that the daemon runs itself, and that cause a kind of alarm.
func codesOf(alarm string) (codes []health.Code) {
	for _, c := range Checks {
		if c.Alarm == alarm && c.Unit == "" {
			codes = append(codes, c.Code)
		}
	}
	return codes
}

// WorkloadsCodes returns the checks whose results come from the manager of pods.
func WorkloadsCodes() []health.Code { return codesOf(Lookup(PodsWaiting).Alarm) }

// BackupCodes returns the checks whose results come from the manager of backups.
func BackupCodes() []health.Code { return codesOf(Lookup(BackupBehind).Alarm) }
