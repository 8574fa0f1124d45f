package overview

import (
	"cmp"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
)

// Facts are what a report doesn't say. None of them can make a problem look fine.
type Facts struct {
	Now     time.Time
	Members []Member
	Record  Record
	Primary string
	// Solo means that the primary needs no other voter, and MayLack that the standby may lack writes.
	Solo, MayLack bool
	// AlarmChannels has the kinds of each member's channels. Those of a missing member are unknown.
	AlarmChannels map[string][]string
	// Witness is set on a witness, to its name. It knows none of the fields below.
	Witness      string
	Applications appstatus.Applications
	// OnlyAddressesDisarm means that the standby would take over, but lack an address or a port.
	OnlyAddressesDisarm bool
	// Backup is nil if none is set up.
	Backup *Backup
	// CertificateExpiry is by member. Only the daemon knows it.
	CertificateExpiry map[string]time.Time
	// Details are those that only a server knows. They are worded already.
	Details Details
}

// Member is a machine of the cluster.
type Member struct {
	Name    string
	Witness bool
	// Version is "", and PostgreSQL's major version 0, if it isn't known.
	Version  string
	Postgres uint32
	// TotalBytes is 0 if the size of its disk isn't known.
	FreeBytes, TotalBytes uint64
}

// view is the input of all parts of an overview.
type view struct {
	health.Report
	Facts
}

// New returns the overview of a report.
func New(r health.Report, f Facts) Overview {
	f.Applications = f.Applications.Under(r)
	v := view{r, f}
	o := Overview{
		State: v.state(), Headline: v.headline(), Age: v.age(),
		Running: v.running(), Failover: v.failover(), Backup: v.backup(), Alarms: v.alarms(),
	}
	said := lines{}
	o.Causes, o.Notices = v.causes(said)
	o.Plans = plansOf(r, said)
	o.Updates = v.updates()
	o.Details = v.details()
	for _, m := range f.Members {
		o.Machines = append(o.Machines, v.machine(m))
		if v.works() && f.Primary != "" && !v.isAway(m.Name) {
			o.IfLost = append(o.IfLost, v.ifLost(m))
		}
	}
	for _, a := range f.Applications.Rows {
		o.Applications = append(o.Applications, v.application(a, o.Plans))
	}
	return o
}

// fails reports whether any of the checks fails for the subject.
func (v view) fails(subject string, codes ...health.Code) bool {
	return slices.ContainsFunc(codes, func(code health.Code) bool { return v.Get(code, subject).Fails() })
}

// works reports whether the datastore is usable, even if that is only a witness's guess.
func (v view) works() bool { return v.Serving() && v.Worst() != health.Unavailable }

func (v view) state() State {
	switch worst := v.Worst(); {
	case worst.IsOutage() || worst != "" && !v.Serving():
		return Bad
	case worst != "":
		return Warn
	case !v.Healthy():
		return Unknown
	}
	return Good
}

// headline has the keywords that the manual documents.
func (v view) headline() string {
	datastore := v.Get(health.DatastoreUnavailable, "")
	lacksAddress := func(server string) bool { return v.fails(server, healthcode.AddressNotHeld) }
	unheld := slices.ContainsFunc(v.servers(), lacksAddress)

	switch worst := v.Worst(); {
	case datastore.Get(healthcode.SiteUnreachable):
		return "SITE UNREACHABLE: it has lost its uplink or its power."
	case datastore.Fails() && v.Witness != "" && datastore.Observer == v.Witness:
		return "DATASTORE UNAVAILABLE, as far as this witness can tell."
	case datastore.Fails():
		return "DATASTORE UNAVAILABLE: clients get errors."
	case !v.Serving():
		return "The state of the datastore is unknown here."
	case worst == health.Unavailable:
		return "WRITES ARE STALLED."
	case worst == health.ApplicationsDown && unheld:
		return "APPLICATIONS ARE DOWN, and so is the virtual address."
	case worst == health.ApplicationsDown:
		return "APPLICATIONS ARE DOWN."
	case v.fails("", health.FailoverNotArmed) && unheld:
		return "The virtual address is down, and failover is NOT ARMED."
	case unheld:
		return "Needs attention: the virtual address is down."
	case v.fails("", health.FailoverNotArmed):
		return "Automatic failover is NOT ARMED."
	case !v.Armed() || !v.Available():
		return "The state of the cluster is unconfirmed."
	case worst != "":
		return "Needs attention, although failover is armed."
	case v.Healthy() && v.running().State == Good:
		return "Everything is up, and failover is armed."
	}
	return "The datastore is up, and failover is armed."
}

// age is that of the oldest of the worst problems or, without one, of the latest recovery.
func (v view) age() time.Duration {
	byAge := func(a, b health.Condition) int { return cmp.Compare(a.Age, b.Age) }
	if worst := v.Worst(); worst != "" {
		return slices.MaxFunc(v.Problems().Where(func(c health.Condition) bool { return c.Impact == worst }), byAge).Age
	}
	if !v.Healthy() {
		return 0
	}
	passed := v.Where(func(c health.Condition) bool { return c.Status == health.OK && c.Impact != health.Notice })
	if len(passed) == 0 {
		return 0
	}
	return slices.MinFunc(passed, byAge).Age
}

func (v view) failover() Cell {
	primary := ""
	if v.Primary != "" {
		primary = v.Primary + " is the primary. "
	}
	switch c := v.Get(health.FailoverNotArmed, ""); {
	case healthcode.IsSiteUnreachable(v.Report):
		return Cell{Warn, "Automatic failover is NOT ARMED. " + v.Primary + " was the last primary."}
	case v.fails("", health.DatastoreUnavailable) && v.Primary != "":
		return Cell{Bad, "No primary answers here. " + v.Primary + " was the last known primary."}
	case v.fails("", health.DatastoreUnavailable):
		return Cell{Bad, "No primary answers here."}
	case !v.Serving():
		return Cell{Unknown, cmp.Or(v.Get(health.DatastoreUnavailable, "").Summary, "Unknown.")}
	case !v.works():
		return Cell{Bad, primary + "Writes don't complete."}
	case c.Fails():
		return Cell{Warn, primary + "Automatic failover is NOT ARMED."}
	case !v.Armed() || c.Unsupported:
		return Cell{Unknown, cmp.Or(c.Summary, primary+"It is unknown whether failover is armed.")}
	case slices.ContainsFunc(v.servers(), v.cannotRunPods):
		return Cell{Warn, primary + "Automatic failover is armed, but only for the datastore."}
	}
	return Cell{Good, primary + "Automatic failover is armed."}
}
