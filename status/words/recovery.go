package words

import (
	"fmt"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/timespan"
)

var recoveryWords = table{
	entries:   recoveryEntries,
	sentences: []sentence{on(recoveryForecast), on(excusedObstacle), on(recoveredVolumes)},
}

var recoveryEntries = entries{
	healthcode.VolumeRecoveryUnready: {
		Meaning: "An application has asked for [automatic recovery](../set-up/recovery.md), but this server wouldn't " +
			"recover it, or its backup is late.",
		Remedy: "Run `sudo shimctl workloads`, which shows what is in the way of each application.",
	},
	healthcode.VolumeRecoveryLapsed: {
		Meaning: "An obstacle to an application's [automatic recovery](../set-up/recovery.md) has lasted an hour, " +
			"with both servers up.",
		Remedy: "Fix the cause that is named, or set `kineshim/recover=off` on its claims.",
	},
	healthcode.VolumeRecovered: {
		Meaning: "In the last 24 hours, a lost server's volume was restored automatically, without its latest changes.",
		Remedy:  "Check the application, and [copy what it lacks](../set-up/recovery.md#afterwards).",
	},
}

func recoveryForecast(c health.Condition, p observed.RecoveryForecast) health.Condition {
	c = c.Say("%s may not be able to recover an application automatically.", p.Here).Because(p.Error)
	if c.Code == healthcode.VolumeRecoveryLapsed {
		c = c.Say("For an hour, %s has been unable to recover an application automatically.", p.Here)
	}

	onlyNeedsBackups := p.Error == ""
	for _, o := range p.Obstacles {
		c = c.Because(o.Application + ": " + o.Reason)
		onlyNeedsBackups = onlyNeedsBackups && o.NeedsBackup
	}

	switch {
	case p.OtherIsSilent: // opting out would call off a recovery that may still happen
		return c.Do("follow each application's plan: sudo shimctl workloads")
	case onlyNeedsBackups:
		return c.Do("wait for the next backup, or start it on " + p.Other + ": sudo shimctl volumes backup")
	}
	return c.Do("fix the cause: see docs/set-up/recovery.md").
		OrElse("only if the application needs no automatic recovery, set kineshim/recover=off on its claims")
}

func excusedObstacle(c health.Condition, _ observed.ExcusedObstacle) health.Condition {
	return c.Say("An obstacle is recent, or is due to an outage, planned work or a failing backup.")
}

func recoveredVolumes(c health.Condition, p observed.RecoveredVolumes) health.Condition {
	c = c.Say("%s has recovered applications from their backups, without their latest changes.", p.Here)

	// This is a step, because each new detail would be another message.
	if len(p.LeftBehind) > 0 {
		c = c.Do(fmt.Sprintf("check that the recovered files fit these claims of the same applications, which haven't "+
			"opted in, and stay on %s with their latest files: %s", p.Other, strings.Join(p.LeftBehind, ", ")))
	}

	for _, claim := range p.Claims {
		lastAlive := timespan.Moment(claim.LastAlive)
		period := "any files from shortly before " + lastAlive
		if !claim.BackupAt.IsZero() {
			period = fmt.Sprintf("the changes from %s to %s", timespan.Moment(claim.BackupAt), lastAlive)
		}
		c = c.Because(fmt.Sprintf("%s lacks %s, which were written on %s in %s", claim.Ref, period, claim.From, claim.Path)).
			Do(fmt.Sprintf("check the applications. If %s was only cut off, it has later changes too", claim.From),
				fmt.Sprintf("when %s returns, it renames those directories to NAME.replaced-TIME, and keeps them. "+
					"To list them there: sudo shimctl volumes", claim.From))
	}
	return c
}
