package words

import "kineshim/internal/health/healthcode"

var restartsWords = table{
	entries:   restartsEntries,
	sentences: []sentence{},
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
