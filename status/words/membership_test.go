package words

import (
	"slices"
	"strings"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

func TestUnreachable_ShowsTheEvidence(t *testing.T) {
	for kind, want := range map[string]struct {
		says        []string
		blamesPower bool
	}{
		"no_answer":            {[]string{"no answer from host:2384", "firewall drops"}, true},
		"refused":              {[]string{"host:2384 refused", "is stopped", "without a rate limit"}, false},
		"handshake_timeout":    {[]string{"handshake timed out", "is hung", "large packets"}, false},
		"not_authenticated":    {[]string{"didn't authenticate", "lost its state"}, false},
		"unresolved":           {[]string{"can't be resolved", "DNS record"}, false},
		"no_route":             {[]string{"no route to host:2384", "ip route"}, false},
		"":                     {nil, true},
		"from_a_later_release": {nil, true},
	} {
		for _, p := range []observed.Unreachable{{}, {Witness: true}, {Witness: true, RemoteAddress: "vps:2384"}} {
			p.Dial = observed.Dial{From: "a", Address: "host:2384", Failure: kind}
			c := SayOne(health.Fail(healthcode.MemberUnreachable, "b", p))

			text := strings.Join(slices.Concat(c.Details, c.Steps()), "\n")
			isMissing := func(words string) bool { return !strings.Contains(text, words) }
			if slices.ContainsFunc(want.says, isMissing) || strings.Contains(text, "check the power") != want.blamesPower {
				t.Errorf("%+v: got\n%s\nwant %+v", p, text, want)
			}
		}
	}
}

func TestWitnessCertificate_AdvisesAReplacementOnlyOnceExpired(t *testing.T) {
	for _, expired := range []bool{false, true} {
		c := SayOne(health.Fail(healthcode.CertificateExpiring, "w", observed.OverdueWitnessCertificate{Expired: expired}))
		if strings.Contains(c.Remedy[0], "shimctl witness replace") != expired {
			t.Errorf("expired %v: the remedy is %q", expired, c.Remedy)
		}
	}
}
