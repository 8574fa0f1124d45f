package words

import "kineshim/internal/health/healthcode"

var recoveryWords = table{
	entries:   recoveryEntries,
	sentences: []sentence{},
}

var recoveryEntries = entries{
	healthcode.VolumeRecoveryUnready: {
		Meaning: "An application has asked for [automatic recovery](../set-up/recovery.md), but this server wouldn't " +
			"recover it, or its backup is late.",
		Remedy: "Fix the cause that is named.",
	},
	healthcode.VolumeRecoveryLapsed: {
		Meaning: "An obstacle to an application's [automatic recovery](../set-up/recovery.md) has lasted an hour, " +
			"with both servers up.",
		Remedy: "Fix the cause that is named, or remove the annotation `kineshim/recover`.",
	},
	healthcode.VolumeRecovered: {
		Meaning: "In the last 24 hours, a lost server's volume was restored automatically, without its latest changes.",
		Remedy:  "Check the application, and [copy what it lacks](../set-up/recovery.md#afterwards).",
	},
}
