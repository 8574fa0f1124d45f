package words

import (
	"strings"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

func TestWithCause_KeepsTheEffectApart(t *testing.T) {
	cause := health.Condition{Summary: "b is unreachable."}
	for _, c := range []struct {
		before          health.Condition
		summary, effect string
	}{
		{health.Condition{Summary: "It fails."}, "It fails. Cause: b is unreachable.", "It fails."},
		{applicationsAreDown.say(health.Condition{}, " on %s.", "b"),
			"APPLICATIONS ARE DOWN on b. Cause: b is unreachable.", "Applications are down on b."},
	} {
		if got := WithCause(c.before, cause); got.Summary != c.summary || got.Effect != c.effect {
			t.Errorf("WithCause() = %q, %q; want %q, %q", got.Summary, got.Effect, c.summary, c.effect)
		}
	}
}

func TestHeadline_NamesAMissingAddressOnce(t *testing.T) {
	address := health.Condition{
		Code: healthcode.AddressNotHeld, Status: health.Failing, Impact: health.Attention, Summary: "No address.",
	}
	disk := address
	disk.Code, disk.Summary = healthcode.DiskTrouble, "No space."
	armed := health.Report{health.Pass(health.DatastoreUnavailable, ""), health.Pass(health.FailoverNotArmed, "")}

	for _, problems := range []health.Report{{address}, {disk, address}} {
		if got := Headline(append(problems, armed...)); strings.Count(got, address.Summary) != 1 {
			t.Errorf("Headline() = %q, want %q once", got, address.Summary)
		}
	}
}
