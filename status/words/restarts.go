package words

import (
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

var restartsWords = table{
	entries:   restartsEntries,
	sentences: []sentence{on(postgresRestart), on(postgresUninstalled), on(failedSearch)},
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

func failedSearch(c health.Condition, p observed.FailedSearch) health.Condition {
	return c.Say("The check has failed: %s", p.Err)
}
