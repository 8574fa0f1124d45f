package words

import "kineshim/internal/health/healthcode"

var damageWords = table{
	entries:   damageEntries,
	sentences: []sentence{},
}

var damageEntries = entries{
	healthcode.DataUnverified: {
		Meaning: "A server's copy has not passed a scrub for over two days.",
		Remedy:  "Run [`sudo shimctl verify`](../operate/operations.md#verify-the-data), which shows why.",
	},
	healthcode.DataDamaged: {
		Meaning: "A server's copy of the data is damaged. It is [replaced " +
			"automatically](../understand/failures.md#damaged-data).",
		Remedy: "Check the disk that is named. " +
			"See also [if no intact copy is available](emergency.md#no-intact-copy-is-available).",
	},
	healthcode.WritesLost: {
		Meaning: "A server took over with less data than the other one, which has saved the difference. " +
			"On a former primary, that is normal after a power cut.",
		Remedy: "[Recover or discard the saved writes](emergency.md#writes-were-lost).",
	},
	healthcode.DataSetAside: {
		Meaning: "A server has kept its old data directory, which may have the only good copy of an application's data.",
		Remedy:  "[Recover what you need](emergency.md#data-was-set-aside), and delete the directory.",
	},
	healthcode.DataRepaired: {
		Meaning: "Damaged data was replaced, or a finding was withdrawn, within the last week.",
		Remedy:  "Check the disk that is named, and replace it if it is failing.",
	},
}
