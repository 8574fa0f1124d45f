package optional

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

var seeds = flag.Uint64("seeds", 300, "the number of random histories")

// fakeFiles is a directory with faults.
type fakeFiles struct {
	content map[string][]byte
	// full refuses new files, and readOnly all writes.
	full, readOnly bool
	// dieIn is the number of writes up to the one in which the process dies; 0: it doesn't. kept is how
	// much of that write takes effect.
	dieIn, kept int
}

type death struct{}

func (f *fakeFiles) read(name string) ([]byte, error) { return f.content[name], nil }

func (f *fakeFiles) write(name string, content []byte) error {
	old, exists := f.content[name]
	if f.readOnly || (f.full && !exists) {
		return syscall.ENOSPC
	}

	if f.dieIn--; f.dieIn == 0 {
		torn := append([]byte(nil), old...)
		copy(torn, content[:min(f.kept, len(content))])
		if f.kept >= len(content) {
			torn = content
		}
		f.content[name] = torn
		panic(death{})
	}
	f.content[name] = content
	return nil
}

// machine runs a standby with one buggy part, in virtual time.
type machine struct {
	files   fakeFiles
	version int
	// offset is the error of the wall clock.
	offset time.Duration
}

func newMachine() *machine { return &machine{files: fakeFiles{content: map[string][]byte{}}} }

// run runs the daemon for at most d. If the part is buggy, it panics as soon as it runs. run returns
// how long the part was left out, and whether it has run.
func (m *machine) run(d time.Duration, buggy bool) (leftOut time.Duration, ran bool) {
	began := time.Now()
	s := open(&m.files, strconv.Itoa(m.version), names, began.Add(m.offset), discard)

	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	var supervising sync.WaitGroup
	defer supervising.Wait()
	supervising.Go(func() { s.supervise(ctx, func() Situation { return Situation{Role: Standby} }, StableAfter) })

	leftOut = d
	s.Part("backup").Run(ctx, func(context.Context) {
		leftOut, ran = time.Since(began), true
		if buggy {
			m.crash("panic: bug\n\ngoroutine 7 [running] {part: backup}:\nmain.main()")
			cancel()
		}
		<-ctx.Done()
	})
	return leftOut, ran
}

func (m *machine) crash(output string) {
	if _, exists := m.files.content[outputFile]; exists && !m.files.readOnly {
		m.files.content[outputFile] = []byte(output)
	}
}

// dieInStart starts the daemon, which dies in one of its writes unless it makes fewer.
func (m *machine) dieInStart(write, kept int) {
	defer func() {
		m.files.dieIn = 0
		if r := recover(); r != nil && r != (death{}) {
			panic(r)
		}
	}()
	m.files.dieIn, m.files.kept = write, kept
	open(&m.files, strconv.Itoa(m.version), names, time.Now().Add(m.offset), discard)
}

const week = 7 * 24 * time.Hour

func TestSet_RetrySchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine()
		expect := func(when string, d time.Duration, buggy bool, want time.Duration) {
			t.Helper()
			if got, _ := m.run(d, buggy); got != want {
				t.Fatalf("%s: left out for %v; want %v", when, got, want)
			}
		}

		expect("at first", week, true, 0)
		expect("after one crash", 11*time.Minute, false, 0)
		expect("after a stable run", week, true, 0)
		expect("after crashes that are far apart", 9*time.Minute, false, 0)
		expect("after a short run", week, true, 0)
		expect("after two crashes", 20*time.Minute, true, 20*time.Minute)
		expect("after a restart", week, true, 40*time.Minute)
		expect("after a failed retry", week, true, 24*time.Hour)
		expect("after another one", time.Hour, true, time.Hour)
		m.version++
		expect("with another version", week, true, 0)
		expect("after one crash of that version", week, false, 24*time.Hour)
		expect("after a successful retry", week, true, 0)
		expect("after one new crash", week, true, 0)
		expect("after two new crashes", week, true, time.Hour)
	})
}

// The promises: a part is left out only after two real panics, it is retried within a day, and at most
// two more panics follow each fault that can destroy the evidence.
func TestSet_RandomFaults(t *testing.T) {
	for seed := range *seeds {
		synctest.Test(t, func(t *testing.T) {
			if err := randomHistory(rand.New(rand.NewPCG(seed, 0))); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		})
	}
}

func randomHistory(r *rand.Rand) error {
	m := newMachine()
	m.run(time.Second, false)

	// panics counts those since the part was last stable, and inRow those since the last pause or lost file.
	var panics, inRow int
	for step := range 60 {
		m.files.full, m.files.readOnly = r.IntN(3) == 0, false
		switch r.IntN(14) {
		case 0:
			m.offset = time.Duration(r.Int64N(int64(200*week))) - 100*week
			inRow = min(inRow, 1) // a retry may come early
		case 1:
			m.version++
			inRow = min(inRow, 1)
		case 2:
			m.files.content[HistoryFile] = []byte([]string{"", "null", "{", `{"parts":{"backup":{"crashes":-5}}}`}[r.IntN(4)])
			inRow = 0
		case 3:
			delete(m.files.content, []string{HistoryFile, outputFile}[r.IntN(2)])
			m.files.full, inRow = false, 0
		case 4:
			m.dieInStart(1+r.IntN(3), r.IntN(2)*r.IntN(200))
			inRow = 0
		case 5:
			m.files.readOnly = true
		case 6:
			m.crash("SIGABRT: abort\n\ngoroutine 7 [running] {part: backup}:\n")
			inRow = 0 // it has replaced a panic's trace
		}

		// The odd second keeps a run from ending exactly when a timer fires.
		d := []time.Duration{time.Minute, 35 * time.Minute, week}[r.IntN(3)] + time.Second
		buggy := r.IntN(4) > 0
		leftOut, ran := m.run(d, buggy)
		switch {
		case leftOut > 0 && panics < 2:
			return fmt.Errorf("step %d: left out after %d panics", step, panics)
		case leftOut > 24*time.Hour:
			return fmt.Errorf("step %d: left out for %v", step, leftOut)
		case leftOut == 0 && inRow >= 2 && !m.files.readOnly:
			return fmt.Errorf("step %d: started at once after %d panics in a row", step, inRow)
		}

		isStable := ran && !buggy && d-leftOut > StableAfter
		switch {
		case m.files.readOnly: // nothing was recorded
			inRow = 0
		case ran && buggy:
			panics++
			inRow++
		case isStable:
			panics, inRow = 0, 0
		default: // the pause may be over at the next start
			inRow = min(inRow, 1)
		}
	}
	return nil
}
