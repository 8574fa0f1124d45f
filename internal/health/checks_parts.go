package health

const PartLeftOut Code = "part_left_out"

var partChecks = []Check{
	{Code: PartLeftOut, Scope: EachServer, Impact: Attention, Alarm: "health",
		Meaning: "An optional part of kineshim, such as backups, keeps crashing, so that server " +
			"[runs without it](#a-part-is-left-out).",
		Remedy: "Report the bug with `sudo shimctl report`, and undo the change that has triggered it."},
}

// codesOf returns the codes of the checks that the daemon runs itself, and that cause a kind of alarm.
func codesOf(alarm string) (codes []Code) {
	for _, c := range Checks {
		if c.Alarm == alarm && c.Unit == "" {
			codes = append(codes, c.Code)
		}
	}
	return codes
}

// WorkloadsCodes returns the checks whose results come from the manager of pods.
func WorkloadsCodes() []Code { return codesOf(PodsWaiting.Check().Alarm) }

// BackupCodes returns the checks whose results come from the manager of backups.
func BackupCodes() []Code { return codesOf(BackupBehind.Check().Alarm) }
