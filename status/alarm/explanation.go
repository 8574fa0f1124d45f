package alarm

import (
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/words"
)

// Kinds returns every kind of alarm.
func Kinds() []Kind { return append(slices.Clone(kinds), Trial) }

// Codes returns the checks that cause this kind of alarm.
func (k Kind) Codes() []health.Code {
	codes := []health.Code{}
	for _, check := range healthcode.Checks {
		if Kind(check.Alarm) == k {
			codes = append(codes, check.Code)
		}
	}

	// These alarms aren't in the table of checks.
	switch k {
	case siteUnreachable:
		codes = append(codes, health.DatastoreUnavailable)
	case NotArmed: // see hostKind
		codes = append(codes, healthcode.MemberExcluded)
	case Damage:
		codes = append(codes, healthcode.DataRepaired)
	}

	slices.Sort(codes)
	return codes
}

// Explain returns what this kind of alarm means, with the paths of the manual m.
func (k Kind) Explain(m health.Manual) words.Explanation {
	e := explanations[k]
	e.Pages = slices.Clone(e.Pages)
	for i, page := range e.Pages {
		e.Pages[i] = m.Locate(page)
	}
	return e
}

const followMessage = "Follow the message's `do:` lines. Its `code:` lines name the problem."

var explanations = map[Kind]words.Explanation{
	NobodyServes: {
		Meaning: "The datastore is unavailable, or its writes are stalled. From a remote witness, it may only mean " +
			"that the site has lost its uplink.",
		Remedy: "Run `sudo shimctl status` on a server, and follow its `do:` lines in order.",
		Pages:  []string{"docs/recover/emergency.md", "docs/set-up/alarms.md#a-remote-witness"},
	},
	siteUnreachable: {
		Meaning: "A remote witness hears neither server, so the site has lost its uplink or its power. " +
			"Webhooks and commands receive this alarm as `nobody_serves`.",
		Remedy: "Check the site's power and uplink. If only the uplink is down, the servers keep serving.",
		Pages:  []string{"docs/set-up/alarms.md#a-remote-witness"},
	},
	FailedOver: {
		Meaning: "A server has failed, and the other one has taken over.",
		Remedy: "Make sure that the failed machine is running; it rejoins by itself. " +
			"`sudo shimctl history` shows the reason.",
		Pages: []string{"docs/understand/failures.md"},
	},
	NotArmed: {
		Meaning: "The datastore works, but becomes unavailable if the primary fails. A witness of several sites also " +
			"reports this when it no longer votes for one of them.",
		Remedy: followMessage + " Don't restart the primary.",
	},
	Damage: {
		Meaning: "A server's copy of the data is damaged, or was repaired.",
		Remedy:  "Check the disk that the message names, even after a repair.",
		Pages:   []string{"docs/understand/failures.md#damaged-data"},
	},
	Disk: {
		Meaning: "The disk of a server or of the witness is nearly full, or not writable.",
		Remedy:  "Free some space there, or look for errors in `dmesg`.",
		Pages:   []string{"docs/operate/operations.md#the-disk-is-nearly-full"},
	},
	Certificate: {
		Meaning: "A certificate expires soon, or has expired. Its renewal has failed, or isn't automatic.",
		Remedy:  followMessage,
		Pages:   []string{"docs/operate/security.md#certificates-that-you-renew"},
	},
	LostWrites: {
		Meaning: "The cluster may lack some writes, after a takeover, a split or the automatic recovery of a volume.",
		Remedy:  followMessage + " Discard nothing before you have checked what is missing.",
	},
	Workloads: {
		Meaning: "Applications are down because of a server, or a server couldn't take over the other one's pods.",
		Remedy:  followMessage + " `sudo shimctl workloads` lists the applications.",
		Pages:   []string{"docs/set-up/workloads.md"},
	},
	Backup: {
		Meaning: "The backup of the datastore, a database or a volume has a problem, or an application's automatic " +
			"recovery wouldn't work.",
		Remedy: followMessage + " `sudo shimctl backup status` shows the current state.",
		Pages:  []string{"docs/set-up/backup.md", "docs/set-up/volumes.md"},
	},
	Health: {
		Meaning: "A check without an alarm kind of its own keeps failing, or has no result.",
		Remedy:  followMessage,
	},
	Trial: {
		Meaning: "An operator has tested an alarm channel.",
		Remedy:  "No action is required.",
	},
}
