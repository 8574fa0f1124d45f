package lab

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/testkit/testenv"
)

// rowsEnv names the rows to run, such as 19,53a, or "all". If it is empty, the quick ones run.
const rowsEnv = "LAB_ROWS"

// build builds the binaries, which are removed with the test.
func build(t *testing.T) cluster.Binaries {
	t.Helper()
	binaries, remove, err := cluster.BuildTemp(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(remove)
	return binaries
}

// TestLab runs the lab's rows, by default the quick ones: TestLab/row19 and so on.
func TestLab(t *testing.T) {
	testenv.Cluster(t, "cluster-test")
	if err := testnet.Supported(); err != nil {
		testenv.Lacks(t, "hosts in network namespaces: %v", err)
	}
	want := os.Getenv(rowsEnv)
	rows, err := Choose(strings.TrimPrefix(want, "all"), want == "")
	if err != nil {
		t.Fatal(err)
	}
	l := Lab{Binaries: build(t), Out: io.Discard, KeepDir: cluster.EvidenceDir()}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		if left := testnet.Traces(os.Getpid()); len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
	})
	for _, row := range rows {
		t.Run("row"+row.Number, func(t *testing.T) {
			r := l.Run(t.Context(), row)
			t.Log(r.Report)
			for _, f := range r.Failures {
				t.Error(f)
			}
		})
	}
}

// A row without Run is left to the simulation.
func TestRows_HaveAllIDs(t *testing.T) {
	var want []string
	variants := map[int]string{
		20: ",b,c,d", 29: ",a,b", 53: ",a,b,c", 79: "a,b,c,d,e,f", 80: "a,b,c,d,e", 81: "a,b,c,d,e,f,g", 92: "a,b,c",
		93: "a,b,c,d", 94: "a,b,c,d,e,f,g,h,i,j", 95: "a,b,c", 96: "a,b,c", 97: "a,b,c,d,e,f,g,h", 98: "a,b,c,d,e,f,g",
	}
	for n := 1; n <= 98; n++ {
		for letter := range strings.SplitSeq(variants[n], ",") {
			want = append(want, fmt.Sprint(n, letter))
		}
	}
	var got, simulated []string
	for _, row := range Rows {
		got = append(got, row.Number)
		if row.Run == nil {
			simulated = append(simulated, row.Number)
		}
		if row.Failure == "" || row.Expected == "" || row.Serves == "" {
			t.Errorf("row %s lacks a description", row.Number)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("rows %v, want %v", got, want)
	}
	if want := []string{"26", "33", "34", "48"}; !slices.Equal(simulated, want) {
		t.Errorf("rows %v aren't run here, only %v are left to the simulation", simulated, want)
	}
}

func TestChoose_SelectsRows(t *testing.T) {
	for _, c := range []struct {
		numbers string
		quick   bool
		want    string
	}{{"19,53a", false, "19 53a"}, {"", true, "6 13 16 19 57"}, {"26", false, ""}, {"99", false, ""}} {
		rows, err := Choose(c.numbers, c.quick)
		var got []string
		for _, r := range rows {
			got = append(got, r.Number)
		}
		if strings.Join(got, " ") != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%q: %v, %v", c.numbers, got, err)
		}
	}
	all, err := Choose("", false)
	if err != nil || len(all) != len(Rows)-4 || ownClusters[all[len(all)-len(ownClusters)].Number] == nil {
		t.Errorf("%d rows, %v: those with clusters of their own come last", len(all), err)
	}
}

func TestLoopbackRows_RunOnceWithQuickRows(t *testing.T) {
	if got := len(LoopbackRows(false)); got != len(loopback) {
		t.Errorf("%d of the %d loopback rows exist", got, len(loopback))
	}
	onHosts, err := Choose("", true)
	if err != nil {
		t.Fatal(err)
	}
	runs := map[string]int{}
	for _, row := range append(onHosts, LoopbackRows(true)...) {
		runs[row.Number]++
	}
	for _, number := range slices.Concat(loopback, quick) {
		if runs[number] != 1 {
			t.Errorf("row %s runs %d times", number, runs[number])
		}
	}
}

// The rows name kinds of faults as text.
func TestRows_UseKnownFaults(t *testing.T) {
	files, _ := filepath.Glob("*.go")
	named := 0
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`t\.(?:Fault|Heal|failsOver|goesSolo)\("([^"]*)"`).FindAllSubmatch(text, -1) {
			named++
			if !IsKind(string(m[1])) {
				t.Errorf("%s: unknown kind of fault %q", file, m[1])
			}
		}
	}
	if named < 50 {
		t.Errorf("only %d faults were found", named)
	}
}

func testRecorder(t *testing.T) *audit.Recorder {
	t.Helper()
	r, err := audit.NewRecorder("")
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestReport_RendersEvents(t *testing.T) {
	s := &report{began: time.Now()}
	at := func(ms int) time.Time { return s.began.Add(time.Duration(ms) * time.Millisecond) }
	s.events = []event{{at(1200), "FAULT kill a"}, {at(2500), "b: serves"}}
	var b bytes.Buffer
	s.render(&b, testRecorder(t))
	var got []string
	for line := range strings.Lines(b.String()) {
		words, _, _ := strings.Cut(line, " a: ") // the clients' statistics
		got = append(got, strings.Join(strings.Fields(words), " "))
	}
	want := []string{"second clients: requests, errors, longest wait", "0", "1", "1.20 | FAULT kill a", "2",
		"2.50 | b: serves"}
	if !slices.Equal(got, want) {
		t.Errorf("report:\n%s", b.String())
	}
}
