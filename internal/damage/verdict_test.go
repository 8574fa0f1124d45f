package damage

import (
	"fmt"
	"slices"
	"testing"
)

func inFile(database, file string) Finding {
	return Finding{Scope: Applications, Check: FileScrub, Place: Place{database, file}}
}

func TestVerdict_KeepsTheEvidenceOfEachCheck(t *testing.T) {
	page := inFile("shop", "base/5/6")
	unreadable := Finding{Scope: Keys, Check: TableLoad, What: "EIO"}
	lost := Finding{Scope: Keys, Check: LostWAL}
	first := Verdict{}.With(page, Finding{})
	v := first.With(unreadable, lost, Finding{Scope: Keys, Check: TableLoad, What: "EIO again"})
	if !slices.Equal(v, Verdict{unreadable, lost, page}) || !slices.Equal(first, Verdict{page}) {
		t.Errorf("%+v, from %+v", v, first)
	}
	if left := v.Without(v.Of(TableLoad)...); left.Worst() != lost {
		t.Errorf("withdrawing one finding leaves %+v", left)
	}
}

func TestVerdict_BeyondItsLimitCannotBeWithdrawn(t *testing.T) {
	var v Verdict
	for i := range 10 * maxFindings {
		v = v.With(inFile("shop", fmt.Sprint(i)))
	}
	left := v.Without(v.Of(FileScrub)...)
	if len(v) != maxFindings+1 || left.Scope() != Applications || left.Worst().Check.Repeatable() {
		t.Errorf("%d findings, and after their withdrawal: %+v", len(v), left)
	}
	if worst := v.With(Finding{Scope: Keys, Check: TableLoad}).Worst(); worst.Check != TableLoad {
		t.Errorf("applications' findings have displaced the evidence about the keys: %#v", worst)
	}
}

func TestVerdict_AffectsOnlyWhatItNames(t *testing.T) {
	for f, want := range map[Finding]bool{
		inFile("shop", "1"):   true,
		inFile("wiki", "2"):   false,
		{Scope: Applications}: true, // from a release that names no database
		{Scope: Templates}:    false,
		{Scope: Files}:        true,
	} {
		if got := (Verdict{f}).Affects("shop"); got != want {
			t.Errorf("%#v: got %v", f, got)
		}
	}
}

func TestVerdict_MayOutdoUnlessDamagedInTheSamePlace(t *testing.T) {
	orders, users := inFile("shop", "1"), inFile("shop", "2")
	for name, c := range map[string]struct {
		own, other Verdict
		want       bool
	}{
		"intact":             {nil, Verdict{orders}, true},
		"another table":      {Verdict{users}, Verdict{orders}, true},
		"the same table":     {Verdict{orders}, Verdict{orders}, false},
		"a template":         {nil, Verdict{{Scope: Templates}}, false},
		"keys, and no place": {Verdict{{Scope: Keys}}, Verdict{{Scope: Applications}}, true},
	} {
		if got := c.own.MayOutdo(c.other); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
