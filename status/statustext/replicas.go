package statustext

import (
	"cmp"
	"fmt"
	"strings"

	"kineshim/internal/bytesize"
	"kineshim/internal/record"
	"kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/overview"
)

// maxHealth is the width up to which a member's health fits into the table.
const maxHealth = 30

// replica returns a member's row. The state of an unreachable server is marked as old.
func replica(st *proto.StatusResponse, n *proto.NodeStatus) overview.Replica {
	row := overview.Replica{Name: n.GetName(), Health: n.GetHealth()}
	switch {
	case len(row.Health) > maxHealth:
		row.Health = "see below"
	case row.Health == "" && !n.GetReachable():
		row.Health = "unreachable"
	}

	s := n.GetState()
	switch {
	case n.GetRole() == proto.WitnessRole:
		row.Role = proto.WitnessRole
		return row
	case s == nil:
		row.Role, row.Gate = "unknown", "never seen"
		return row
	}

	row.Role = s.GetRole()
	if n.GetInSync() && s.GetRole() != proto.PrimaryRole {
		row.Role += " (in sync)"
	}
	if !n.GetReachable() {
		row.Role += "?"
	}
	if s.GetFlushLsn() != 0 {
		row.LSN = record.LSN(s.GetFlushLsn()).String()
	}
	if s.GetTimeline() != 0 {
		row.Timeline = fmt.Sprint(s.GetTimeline())
	}
	row.Lag = lag(n)
	row.Lease = lease(st, n)
	row.Gate = gate(n)
	return row
}

func lag(n *proto.NodeStatus) string {
	switch {
	case n.GetState().GetRole() == proto.PrimaryRole:
		return ""
	case !n.GetLagKnown():
		return "unknown"
	}
	return bytesize.Format(n.GetLagBytes())
}

// lease returns the leader lease, which only a paired primary needs to serve.
func lease(st *proto.StatusResponse, n *proto.NodeStatus) string {
	s := n.GetState()
	switch {
	case !n.GetReachable():
		return ""
	case s.GetLeaseLeftMs() > 0:
		return millis(s.GetLeaseLeftMs())
	case s.GetRole() != proto.PrimaryRole:
		return ""
	case st.GetMode() == proto.ModeSolo:
		return "not needed"
	}
	return "none"
}

func gate(n *proto.NodeStatus) string {
	s := n.GetState()
	text := "open"
	if !s.GetGateOpen() {
		text = "closed"
		if s.GetGateReason() != "" {
			text += ": " + s.GetGateReason()
		}
	}
	age := HeardAgo(n)
	switch {
	case age == "":
		return text
	case !n.GetReachable():
		return fmt.Sprintf("unknown (was %s, %s)", text, age)
	default:
		return fmt.Sprintf("%s (%s)", text, age)
	}
}

// notes returns what a server is doing or asks for. Its problems are among the conditions.
func notes(n *proto.NodeStatus) (all []string) {
	s := n.GetState()
	if s.GetProgress().GetWhat() != "" {
		all = append(all, Progress(s.GetProgress()))
	}
	if s.GetWantsRelief() {
		all = append(all, "requests a switchover: "+cmp.Or(s.GetReliefReason(), "-"))
	}
	if advice := s.GetClientAdvice(); advice != "" {
		all = append(all, strings.Split(advice, "\n")...)
	}
	return all
}

// internals returns what doesn't fit into a member's row, and what needs no action.
func internals(n *proto.NodeStatus) (all []string) {
	s := n.GetState()
	if len(n.GetHealth()) > maxHealth {
		all = append(all, n.GetHealth())
	}
	isRunning := s.GetRole() == proto.PrimaryRole || s.GetRole() == "standby"
	if isRunning && s.GetRoleReason() != "" { // Health has the reason of any other role
		all = append(all, s.GetRole()+": "+s.GetRoleReason())
	}
	if text := checks.Verification(s.GetIntegrity()); text != "" && n.GetReachable() {
		all = append(all, "data "+text)
	}
	if unknown := s.GetUnknownOutcomes(); unknown > 0 {
		all = append(all, fmt.Sprintf("writes with an outcome unknown to the client since startup: %d", unknown))
	}
	return all
}
