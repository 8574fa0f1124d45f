package alarm

import (
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/incident"
)

// siteUnreachable is the alarm of a remote witness that hears no server. Receivers get it as NobodyServes.
//
// Among the members it is a kind of its own, so that it neither replaces nor hastens the alarm about a real
// outage. Releases up to 0.6.0 ignore its announcement, which they would close as if it had been an outage.
const siteUnreachable Kind = "site_unreachable"

// sentAs returns the kind that receivers get.
func (k Kind) sentAs() Kind {
	if k == siteUnreachable {
		return NobodyServes
	}
	return k
}

// trackSite is track for siteUnreachable. Any contact with a server restarts the delay, even between two
// checks, so the gaps of a flapping line don't add up.
func (a *alarmState) trackSite(all health.Report, after map[Kind]time.Duration, now time.Time) {
	datastore := all.Get(health.DatastoreUnavailable, "")
	if c := a.Conditions[siteUnreachable]; !c.Open {
		c.firingSince, c.clearSince = time.Time{}, time.Time{}
		if datastore.Get(healthcode.SiteUnreachable) {
			c.firingSince = now.Add(-datastore.Age)
			c.firstFailed = c.firingSince
		}
	}

	// The servers may be serving meanwhile, so this time doesn't count toward the delay of an outage.
	if outage := a.Conditions[NobodyServes]; datastore.Get(healthcode.SiteUnreachable) && !outage.Open {
		outage.firingSince = time.Time{}
	}

	a.track(siteUnreachable, all, after, now)
}

// addSiteHistory says whether the servers were serving while the site was unreachable.
//
// A journal without an outage doesn't prove that, because a server without power records nothing. The age of
// a server's checks does: it begins again with each restart.
func (m *Message) addSiteHistory(faults incident.Log, v View, now time.Time) {
	serving := min(passedFor(v.Report, health.DatastoreUnavailable), passedFor(v.Report, health.WritesStalled))
	if serving >= now.Sub(m.Since) {
		m.Headline += " The servers kept serving."
		return
	}

	m.Why = slices.Insert(m.Why, 0, "the servers have been serving since "+clock(now.Add(-serving))+
		". They can't confirm the time before that, as after a power cut or a failover")

	since, until := m.Since, m.Until
	m.addStory(faults, "", v.Record, now)
	m.Since, m.Until = since, until // those of an outage are in the story
}

// passedFor returns how long a check of the cluster has been passing.
func passedFor(r health.Report, code health.Code) time.Duration {
	if c := r.Get(code, ""); c.Status == health.OK && !c.Unsupported {
		return c.Age
	}
	return 0
}
