package nemesis

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestPlan_RoundTripsThroughText(t *testing.T) {
	var text string
	var want []Burst
	for n := range uint64(200) {
		b := Draw(7, n+1)
		want = append(want, b)
		text += b.String() + "\n"
	}
	have, err := Parse("# a comment\n\n" + text)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.EqualFunc(have, want, slices.Equal[Burst]) {
		t.Error("the plan changed when it was written and read back")
	}
}

func TestParse_RejectsInvalidPlans(t *testing.T) {
	for _, text := range []string{"+1s", "1s kill primary", "+1s abduct primary", "+1s kill primary for long",
		"+x kill primary", "+1s kill primary secondary for 1s", "+1s kill primary;"} {
		if plan, err := Parse(text); !errors.Is(err, ErrPlan) {
			t.Errorf("%q: %v, %v", text, plan, err)
		}
	}
}

func TestDraw_IsDeterministic(t *testing.T) {
	for n := range uint64(50) {
		if a, b := Draw(3, n), Draw(3, n); !slices.Equal(a, b) {
			t.Fatalf("burst %d is %q, and then %q", n, a, b)
		}
	}
	if slices.Equal(Draw(3, 1), Draw(4, 1)) && slices.Equal(Draw(3, 2), Draw(4, 2)) {
		t.Error("two seeds give the same bursts")
	}
}

// Nothing is promised for three failures at once. And a kind that is never drawn is never
// tested.
func TestDraw_StaysWithinLimitsAndCoversAllKinds(t *testing.T) {
	drawn := map[string]bool{}
	overlaps := 0
	for n := range uint64(3000) {
		b := Draw(11, n)
		if len(b) == 0 || len(b) > faultsAtMost {
			t.Fatalf("burst %d has %d faults", n, len(b))
		}
		for i, fault := range b {
			drawn[fault.Kind] = true
			if before := under(b[:i], fault.At); before >= atOnce {
				t.Fatalf("burst %d: %d failures at once: %s", n, before+1, b)
			} else if before > 0 {
				overlaps++
			}
			if i > 0 && fault.At < b[i-1].At {
				t.Fatalf("burst %d is out of order: %s", n, b)
			}
		}
	}
	for _, k := range kinds {
		if !drawn[k.name] {
			t.Errorf("%s is never drawn", k.name)
		}
	}
	if overlaps < 500 {
		t.Errorf("only %d failures strike while another is active", overlaps)
	}
}

func TestSizes_DetectGrowth(t *testing.T) {
	var flat, grows sizes
	for i := range int64(100) {
		flat = append(flat, (100+i%20)<<20)
		grows = append(grows, (100+3*i)<<20)
	}
	if _, _, grown := flat.grown(memorySlack); grown {
		t.Error("a constant size is reported as growth")
	}
	if _, _, grown := grows.grown(memorySlack); !grown {
		t.Error("growth is not noticed")
	}
	if _, _, grown := grows[:warmRounds].grown(memorySlack); grown {
		t.Error("growth during the warm-up is reported")
	}
}

func TestLogs_AlarmsAreFoundOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.log")
	write := func(text string) {
		f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteString(text); err != nil {
			t.Fatal(err)
		}
	}
	l, hadDiskFault, jumped := logs{}, true, false
	expect := func(want int) {
		t.Helper()
		found, err := l.look(path, excuses(hadDiskFault, jumped))
		if err != nil || len(found) != want {
			t.Errorf("found %v, %v, not %d", found, err, want)
		}
	}
	write(`{"level":"INFO","msg":"gate closed"}` + "\n" +
		`{"level":"ERROR","msg":"the disk is not writable: this voter cannot vote"}` + "\n")
	expect(0)
	const full = `{"level":"ERROR","msg":"this voter can't store a vote","why":"its disk is full: free some space"}`
	write(full + "\n")
	expect(0)
	const damaged = `{"level":"ERROR","msg":"this node's data is damaged: check the disk","found":"ERROR: `
	write(damaged + `could not read block 8: Input/output error (SQLSTATE 58030)"}` + "\n")
	expect(0)
	write(damaged + `invalid page in block 8 (SQLSTATE XX001)"}` + "\n")
	expect(1)

	const saved = `{"level":"ERROR","msg":"this node has committed writes that the primary lacks","doubt":`
	write(saved + `"in_flight"}` + "\n")
	expect(1)

	hadDiskFault, jumped = false, true
	write(saved + `"in_flight"}` + "\n")
	expect(0)
	write(saved + `""}` + "\n" + saved + `"unknown"}` + "\n")
	expect(2)

	jumped = false
	write(damaged + `could not read block 8: Input/output error (SQLSTATE 58030)"}` + "\n")
	write(`{"level":"ERROR","msg":"the disk is not writable: this voter cannot vote"}` + "\n")
	write(full + "\n")
	expect(3)

	write(`{"level":"ERROR","msg":"command refused"}` + "\nWARNING: DATA RACE\n")
	expect(2)
	expect(0)
	write("panic: no\n" + strings.Repeat("x", logAtMost) + "\n")
	expect(1)
	if info, err := os.Stat(path); err != nil || info.Size() != 0 {
		t.Errorf("a large log is not emptied: %v, %v", info, err)
	}
	write("fatal error: concurrent map iteration and map write\n")
	expect(1)
}
