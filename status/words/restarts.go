package words

import (
	"fmt"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

var restartsWords = table{
	entries: restartsEntries,
	sentences: []sentence{
		on(postgresRestart), on(postgresUninstalled), on(rollingRestart), on(stoppedRestart),
		on(invalidRestart), on(invalidWindow), on(updateWindow), on(missedWindow),
	},
}

var restartsEntries = entries{
	healthcode.RestartNeeded: {
		Meaning: "An update has replaced PostgreSQL's files, " +
			"the databases need more connections or a preloaded library, or k3s must load a renewed CA.",
		Remedy: "Run [`sudo shimctl maintenance restart`](../operate/updates.md#restart-both-servers), " +
			"with `--k3s` if the status says so.",
	},
	healthcode.RestartStopped: {
		Meaning: "A rolling restart has stopped at a problem. The update window starts no other one.",
		Remedy:  "Fix the problem, and [run it again or cancel it](../operate/updates.md#if-it-stops).",
	},
	healthcode.WindowMissed: {
		Meaning: "The [update window](../operate/updates.md#unattended) has passed, and a server still needs a restart.",
		Remedy:  "Fix what has prevented it. Then follow the `do:` line, or wait for the next window.",
	},
}

func postgresRestart(c health.Condition, p observed.PostgresRestart) health.Condition {
	prefix := "PostgreSQL on " + c.Subject + " must restart to "
	for _, reason := range p.Reasons {
		c = c.Because(prefix + reason)
	}
	if len(p.ReplacedFiles) > 0 {
		c = c.Because(prefix + "load the updated " + strings.Join(p.ReplacedFiles, ", ") +
			"; until then, it lacks their fixes, and extensions may fail")
	}

	return c.Say("PostgreSQL on %s needs a restart.", c.Subject).
		Do("on either server: sudo shimctl maintenance restart").
		OrElse("if another problem prevents that, on the standby and then on the primary: " +
			"sudo shimctl wait && sudo systemctl restart kineshim")
}

func postgresUninstalled(c health.Condition, p observed.PostgresUninstalled) health.Condition {
	c = c.Say("PostgreSQL on %s is running, but no longer installed.", c.Subject)
	if !c.Fails() {
		return c
	}
	return c.Because(c.Subject + ": " + p.Program + " is missing").
		Do("on " + c.Subject + ", install that version of PostgreSQL again before any restart")
}

const cancelRestart = "sudo shimctl maintenance restart --cancel"

func restartName(asked time.Time, by string) string {
	return fmt.Sprintf("The rolling restart of %s by %s", asked.Format("2006-01-02 15:04 -07:00"), by)
}

func rollingRestart(c health.Condition, p observed.RollingRestart) health.Condition {
	name := restartName(p.Asked, p.By)
	switch {
	case p.InProgress && p.Canceled:
		return c.Say("%s was canceled, but %s.", name, p.Reason)
	case p.InProgress:
		return c.Say("%s is in progress: %s.", name, p.Reason)
	case p.Canceled:
		return c.Say("%s was canceled: %s.", name, p.Reason)
	}
	return c.Say("%s has succeeded.", name)
}

func stoppedRestart(c health.Condition, p observed.StoppedRestart) health.Condition {
	switch {
	case p.HasReported:
		c = c.Do(fmt.Sprintf("fix what %s has reported, and check that it is still running", p.Restarting))
	case p.Restarting != "":
		c = c.Do(fmt.Sprintf("get %s running and healthy. If it has never gone down, run there: %s",
			p.Restarting, p.ByHand))
	case p.Silent != "":
		c = c.Do(fmt.Sprintf("on %s, check the clock, and: systemctl status %s.timer %[2]s",
			p.Silent, healthcode.RestartUnit))
	}

	return c.Say("%s has stopped.", restartName(p.Asked, p.By)).Because(p.Reason).
		Do("when the problem is fixed, start again, for both servers: " + p.Command).
		OrElse("or, to leave the servers as they are: " + cancelRestart)
}

func invalidRestart(c health.Condition, _ observed.InvalidRestart) health.Condition {
	return c.Say("The request for a rolling restart is invalid.").Do(cancelRestart)
}

func invalidWindow(c health.Condition, p observed.InvalidWindow) health.Condition {
	return c.Say("%s can't read the update window.", c.Subject).Because(p.Err).
		Do("set it again: see shimctl maintenance window --help")
}

func updateWindow(c health.Condition, p observed.UpdateWindow) health.Condition {
	if p.Withheld != "" {
		c = c.Because(c.Subject + " needs a reboot, which the window won't do: " + p.Withheld + ".")
	}
	if p.Action != "" {
		c = c.Because(fmt.Sprintf("%s will %s in it: %s.", c.Subject, p.Action, p.Why))
	}
	return c.Say("The update window is %s.", p.Window)
}

func missedWindow(c health.Condition, p observed.MissedWindow) health.Condition {
	return c.Say("The update window has passed, and %s must still %s.", c.Subject, p.Action).
		Because(c.Subject+": "+p.Why, p.Prevented).
		Do("when the cluster is otherwise healthy, for both servers: " + p.Command)
}
