// Package alarm notifies operators by mail, webhook or command when their cluster needs attention,
// and when the problem is resolved. Each data node and witness runs a Notifier and feeds it a View.
//
// Only one member sends each alarm, and the members' answers to one another are the only
// coordination: before a Notifier sends anything about the cluster, it queries the others (see
// Answer). It skips an incident that one of them has reported, and waits while a member with higher
// priority is able to send. The data nodes come first, by name, and then the witness. This works
// whether one, two or all members have alarms configured; if the first one is down or offline, the
// next one takes over. Each member reports on its own disk and certificates without asking, and so
// does a remote witness on a site that it can't reach.
//
// The member that sent an alarm also closes it. If it can't, another one does: each has a copy of the
// journal, with the open announcements, and the faults that closing messages describe.
//
// There is no queue. For each kind of alarm, alarmState records whether it is firing and what each
// target was last sent. The messages follow from the difference at the time of sending. So memory
// use is constant, and an incident that is resolved before the network is back produces one
// message, not two.
//
// Alarms can fail too. Each member records the last failure of each channel (see Failure), and a
// Heartbeat lets an outside service notice an outage that no member can report.
package alarm
