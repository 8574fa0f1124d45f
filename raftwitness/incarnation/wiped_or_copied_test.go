package incarnation

import (
	"strings"
	"testing"

	"kineshim/internal/record"
)

func TestKnown_Judge(t *testing.T) {
	k := Known{Log: "l1", Run: 5, Nonce: "n5", Term: 7, Index: 40}
	same := Claim{Log: "l1", Run: 5, Nonce: "n5", Term: 7, Index: 40}
	next := Claim{Log: "l1", Run: 6, Nonce: "n6", Term: 7, Index: 40}
	for name, tc := range map[string]struct {
		k     Known
		c     Claim
		spoil func(*Claim)
		want  Breach
	}{
		"the same run":                    {k, same, nil, ""},
		"the same run, an older hello":    {k, same, func(c *Claim) { c.Term, c.Index = 3, 10 }, ""},
		"the next run":                    {k, next, nil, ""},
		"a run after one without hellos":  {k, next, func(c *Claim) { c.Run = 9 }, ""},
		"a longer log in a later term":    {k, next, func(c *Claim) { c.Term, c.Index = 9, 60 }, ""},
		"a stranger":                      {Known{}, next, nil, ""},
		"an older version":                {k, Claim{}, nil, ""},
		"another log":                     {k, next, func(c *Claim) { c.Log = "l2" }, Wiped},
		"another log, in its first run":   {k, Claim{Log: "l2", Run: 1, Nonce: "x"}, nil, Wiped},
		"an earlier run":                  {k, same, func(c *Claim) { c.Run, c.Nonce = 4, "n4" }, Restored},
		"the same run of another process": {k, same, func(c *Claim) { c.Nonce = "other" }, Duplicated},
		"an earlier term":                 {k, next, func(c *Claim) { c.Term = 6 }, Restored},
		"a shorter log":                   {k, next, func(c *Claim) { c.Index = 39 }, Restored},
	} {
		t.Run(name, func(t *testing.T) {
			c := tc.c
			if tc.spoil != nil {
				tc.spoil(&c)
			}
			got, why := tc.k.Judge(c)
			if got != tc.want || (why == "") != (tc.want == "") {
				t.Errorf("got %q (%s), want %q", got, why, tc.want)
			}
			if got != "" {
				return
			}
			if b, why := tc.k.With(c).Judge(c); b != "" {
				t.Errorf("once accepted, it is %s: %s", b, why)
			}
		})
	}
}

// Uncommitted entries may be removed again, so a claim doesn't prove where the log must end.
func TestShorterUncommittedLogIsAccepted(t *testing.T) {
	k := Known{}.With(Claim{Log: "l", Run: 1, Nonce: "a", Term: 2, Index: 50})
	if b, why := k.Judge(Claim{Log: "l", Run: 2, Nonce: "b", Term: 3, Index: 48}); b != "" {
		t.Errorf("%s: %s", b, why)
	}
}

func TestBreach_NamesTheRemedy(t *testing.T) {
	b, w := record.Member{Name: "b", Role: record.Data}, record.Member{Name: "w", Role: record.Witness}
	if got := Wiped.Remedy(w); !strings.Contains(got, "shimctl witness replace") {
		t.Error(got)
	}
	if got := Restored.Remedy(b); !strings.Contains(got, "shimctl node replace b") {
		t.Error(got)
	}
	if got := Duplicated.Remedy(b); !strings.Contains(got, "stop one of the two") {
		t.Error(got)
	}
}

func TestKnown_Adopt(t *testing.T) {
	known := Known{Log: "l1", Run: 5, Nonce: "n5", Term: 7, Index: 40}
	original := Claim{Log: "l1", Run: 5, Nonce: "n5", Term: 7, Index: 40}
	next := Claim{Log: "l1", Run: 6, Nonce: "n6", Term: 7, Index: 40}
	oldCopy := Claim{Log: "l1", Run: 6, Nonce: "n6", Term: 7, Index: 39}

	for name, tc := range map[string]struct {
		report RunID
		claim  Claim
		want   Breach
	}{
		"no report":                       {RunID{}, original, ""},
		"an older report":                 {RunID{"l1", 4, "n4"}, original, ""},
		"the same run":                    {original.RunID(), original, ""},
		"a newer run is accepted":         {next.RunID(), next, ""},
		"a newer run voids the original":  {next.RunID(), original, Restored},
		"a newer run must have the log":   {next.RunID(), oldCopy, Restored},
		"an equal run voids the original": {RunID{"l1", 5, "other"}, original, Duplicated},
		"an equal run is void too":        {RunID{"l1", 5, "other"}, Claim{Log: "l1", Run: 5, Nonce: "other"}, Duplicated},
		"another log voids the original":  {RunID{"l2", 1, "x"}, original, Duplicated},
		"a run after equal ones":          {RunID{"l1", 5, "other"}, next, ""},
	} {
		if got, why := known.Adopt(tc.report).Judge(tc.claim); got != tc.want {
			t.Errorf("%s: Judge() = %q (%s); want %q", name, got, why, tc.want)
		}
	}
}

// Its first hello is compared with the earlier run. After that, hellos may arrive in any order.
func TestKnown_AdoptedRunIsComparedOnce(t *testing.T) {
	first := Claim{Log: "l", Run: 2, Nonce: "b", Term: 9}
	known := Known{Log: "l", Run: 1, Nonce: "a", Term: 7}.Adopt(first.RunID()).With(first)

	if b, why := known.Judge(Claim{Log: "l", Run: 2, Nonce: "b", Term: 8}); b != "" || known.IsNew(first) {
		t.Errorf("Judge() = %q (%s), IsNew() = %v; want an accepted run", b, why, known.IsNew(first))
	}
}
