package cluster

import (
	"fmt"
	"strings"

	"kineshim/internal/health"
	"kineshim/proto"
)

// Check returns what is wrong with a status, or "". WaitStatus waits for one to pass. The checks
// in this file take member names; see Cluster.Name.
type Check func(*proto.StatusResponse) string

// Condition returns a condition of a status. The subject is a member, or "" for the cluster.
// Releases before 0.4.0 report no codes, so all their conditions are unknown.
func Condition(s *proto.StatusResponse, code health.Code, subject string) health.Condition {
	return proto.ReportOf(s.GetConditions()).Get(code, subject)
}

// Failing requires that a condition fails.
func Failing(code health.Code, subject string) Check { return hasStatus(code, subject, health.Failing) }

// Passing requires that a condition is OK, which an unknown one is not.
func Passing(code health.Code, subject string) Check { return hasStatus(code, subject, health.OK) }

func hasStatus(code health.Code, subject string, want health.Status) Check {
	return func(s *proto.StatusResponse) string {
		if c := Condition(s, code, subject); c.Status != want {
			return fmt.Sprintf("%s is %s, want %s: %q", c.Key(), c.Status, want, c.Lines())
		}
		return ""
	}
}

// TakeoverLacks requires that failover isn't armed, and that one of the stated reasons is the
// standby's lack of a precondition. Package failover/report lists those, in Needs.
func TakeoverLacks(standby, need string) Check {
	return func(s *proto.StatusResponse) string {
		reasons := strings.Join(s.GetNotArmed(), "; ")
		problems := s.Member(standby).GetState().GetTakeoverProblems()
		for _, p := range problems {
			isStated := !s.GetArmed() && strings.Contains(reasons, p.GetWhy())
			if p.GetNeed() == need && isStated {
				return ""
			}
		}
		return fmt.Sprintf("%s is not among the reasons %q; %s reports %v", need, reasons, standby, problems)
	}
}

// HealthSays requires that a member's health has all the phrases. It matches English, so it is only
// for tests of wording, and for causes that no code distinguishes.
func HealthSays(member string, phrases ...string) Check {
	return func(s *proto.StatusResponse) string {
		text := s.Member(member).GetHealth()
		for _, phrase := range phrases {
			if !strings.Contains(text, phrase) {
				return fmt.Sprintf("the health of %s is %q, want %q", member, text, phrase)
			}
		}
		return ""
	}
}
