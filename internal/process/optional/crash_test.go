package optional

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

var discard = slog.New(slog.DiscardHandler)

// sink keeps the compiler from removing an allocation.
var sink []byte

// names are the parts of the daemons in these tests.
var names = []string{"alarms", "backup", "route-check"}

// crashes are ways to end a process.
var crashes = map[string]struct {
	crash func(backup, other *Part)
	env   string
	// blamed is the part that has caused it; "" if the trace doesn't show that.
	blamed string
	// isKill means that it must not count.
	isKill bool
}{
	"main function": {blamed: "backup", crash: func(p, _ *Part) {
		p.Run(context.Background(), func(context.Context) { panic("bug") })
	}},
	"a goroutine of the part": {blamed: "backup", crash: func(p, _ *Part) {
		var wg sync.WaitGroup
		p.Do(func() { wg.Go(func() { _ = sink[0] }) })
		wg.Wait()
	}},
	"a name that needs quotes": {blamed: "route-check", crash: func(_, p *Part) { p.Do(func() { panic("bug") }) }},
	"after a call of the core": {blamed: "backup", crash: func(p, _ *Part) {
		p.Do(func() {
			p.Outside(func() {})
			panic("bug")
		})
	}},
	"labels switched off": {blamed: "backup", env: "GODEBUG=tracebacklabels=0", crash: panicInPart},
	"traces switched off": {blamed: "backup", env: "GOTRACEBACK=none", crash: panicInPart},
	"detailed traces":     {blamed: "backup", env: "GOTRACEBACK=system", crash: panicInPart},

	"concurrent map writes": {blamed: "backup", crash: func(p, _ *Part) { p.Do(writeMapConcurrently) }},
	"a stack overflow":      {blamed: "backup", crash: func(p, _ *Part) { p.Do(overflowStack) }},
	"a needless unlock":     {blamed: "backup", crash: func(p, _ *Part) { p.Do(new(sync.Mutex).Unlock) }},
	"a fatal error with detailed traces": {blamed: "backup", env: "GOTRACEBACK=system", crash: func(p, _ *Part) {
		p.Do(writeMapConcurrently)
	}},

	"the core, after a call of the part": {env: "GOTRACEBACK=all", crash: func(p, _ *Part) {
		p.Do(func() { go time.Sleep(time.Hour) })
		panic("bug")
	}},
	"the core, called by the part": {crash: func(p, _ *Part) { p.Do(func() { p.Outside(func() { panic("bug") }) }) }},
	"a message that looks like a trace": {crash: func(*Part, *Part) {
		panic("bug\n\ngoroutine 1 [running] {part: backup}:\n")
	}},
	"a lack of memory": {crash: func(p, _ *Part) {
		p.Do(func() {
			_ = syscall.Setrlimit(syscall.RLIMIT_AS, &syscall.Rlimit{Cur: 1, Max: 1})
			sink = make([]byte, 1<<30)
		})
	}},
	"a timer of the part": {crash: func(p, _ *Part) {
		p.Do(func() {
			time.AfterFunc(0, func() { panic("bug") })
			time.Sleep(time.Minute)
		})
	}},
	"concurrent map writes in the core": {crash: func(p, _ *Part) {
		p.Do(func() { go time.Sleep(time.Hour) })
		writeMapConcurrently()
	}},
	"a stack overflow in the core": {crash: func(p, _ *Part) {
		p.Do(func() { go time.Sleep(time.Hour) })
		overflowStack()
	}},

	"the watchdog": {isKill: true, crash: killedBy(syscall.SIGABRT)},
	"kill -QUIT":   {isKill: true, crash: killedBy(syscall.SIGQUIT)},
	"kill -SEGV":   {isKill: true, crash: killedBy(syscall.SIGSEGV)},
	"kill -KILL":   {isKill: true, crash: killedBy(syscall.SIGKILL)},
}

func panicInPart(p, _ *Part) { p.Do(func() { panic(errors.New("bug")) }) }

func killedBy(signal syscall.Signal) func(_, _ *Part) {
	return func(p, _ *Part) {
		p.Do(func() {
			_ = syscall.Kill(os.Getpid(), signal)
			time.Sleep(time.Minute)
		})
	}
}

func writeMapConcurrently() {
	m := map[int]int{}
	write := func() {
		for i := 0; ; i++ {
			m[i%8] = i
		}
	}
	go write()
	write()
}

func overflowStack() {
	debug.SetMaxStack(1 << 20)
	var recurse func(int) int
	recurse = func(n int) int { return recurse(n+1) + 1 }
	recurse(0)
}

func TestMain(m *testing.M) {
	if name := os.Getenv("OPTIONAL_TEST_CRASH"); name != "" {
		s := Open("node1", os.Getenv("OPTIONAL_TEST_DIR"), "1", names, discard)
		crashes[name].crash(s.Part("backup"), s.Part("route-check"))
		return
	}
	os.Exit(m.Run())
}

// crashOnce runs a process that crashes in the named way, and returns the parts that the next one leaves out.
func crashOnce(t *testing.T, name, dir string) (leftOut string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(strings.Fields(crashes[name].env), "OPTIONAL_TEST_CRASH="+name, "OPTIONAL_TEST_DIR="+dir)
	out, _ := cmd.CombinedOutput()
	if code := cmd.ProcessState.ExitCode(); code != 2 && code != -1 {
		t.Fatalf("%v; want a crash:\n%s", cmd.ProcessState, out)
	}

	s := open(directory(filepath.Join(dir, Dir)), "1", names, time.Now(), discard)
	runs := func(part string) bool { return s.Part(part).State() != LeftOut }
	return strings.Join(slices.DeleteFunc(slices.Clone(names), runs), " ")
}

// The trace's format depends on the version of Go, so run this with the packages' GOTOOLCHAIN too.
func TestOpen_LeavesOutPartsAfterRealCrashes(t *testing.T) {
	for name, c := range crashes {
		t.Run(name, func(t *testing.T) {
			want := []string{"", "", "backup route-check"}
			switch {
			case c.isKill:
				want = []string{"", "", "", ""}
			case c.blamed != "":
				want = []string{"", c.blamed}
			}

			dir := t.TempDir()
			var got []string
			for range want {
				got = append(got, crashOnce(t, name, dir))
			}

			traces, err := Traces(dir)
			if !slices.Equal(got, want) {
				t.Errorf("left out %q; want %q. The traces:\n%s", got, want, traces)
			}
			if err != nil || (!strings.Contains(traces, "crash_test.go") && name != "kill -KILL") {
				t.Errorf("Traces() = %q, %v; want the crash's", traces, err)
			}
		})
	}
}

func TestOpen_PutsPartsBackIfItCrashesWithoutThem(t *testing.T) {
	dir := t.TempDir()
	for i, want := range []string{"", "", "backup route-check", "alarms backup route-check", "", ""} {
		if got := crashOnce(t, "a stack overflow in the core", dir); got != want {
			t.Fatalf("left out %q after crash %d; want %q", got, i+1, want)
		}
	}
}

func TestEndingOf_IgnoresDamage(t *testing.T) {
	if got := endingOf("\x00\x00\xff\n"); got.crashed {
		t.Errorf("endingOf() = %+v; want no crash", got)
	}
}

func TestEndingOf_ReadsEachFormat(t *testing.T) {
	for _, header := range []string{
		`goroutine 7 [running labels:{"part": "backup"}]:`, // Go 1.26
		`goroutine 7 [running] {part: backup}:`,            // Go 1.27
		`goroutine 7 gp=0xc0 m=0 mp=0x60 [running, locked to thread] {part: "backup"}:`,
	} {
		if got := endingOf("panic: bug\n\n" + header + "\nmain.main()\n").part; got != "backup" {
			t.Errorf("the part in %s is %q; want backup", header, got)
		}
	}
}
