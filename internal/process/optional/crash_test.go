package optional

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

var discard = slog.New(slog.DiscardHandler)

// sink keeps the compiler from removing an allocation.
var sink []byte

// crashes are ways to end a process. blamed is the part that must be left out after two of them.
var crashes = map[string]struct {
	crash  func(backup, other *Part)
	env    string
	blamed string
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

	"the core, after a call of the part": {env: "GOTRACEBACK=all", crash: func(p, _ *Part) {
		p.Do(func() { go time.Sleep(time.Hour) })
		panic("bug")
	}},
	"the core, called by the part": {crash: func(p, _ *Part) { p.Do(func() { p.Outside(func() { panic("bug") }) }) }},
	"a message that looks like a trace": {crash: func(*Part, *Part) {
		panic("bug\n\ngoroutine 1 [running] {part: backup}:\n")
	}},
	"the watchdog": {crash: func(p, _ *Part) {
		p.Do(func() {
			_ = syscall.Kill(os.Getpid(), syscall.SIGABRT)
			time.Sleep(time.Minute)
		})
	}},
	"a lack of memory": {crash: func(p, _ *Part) {
		p.Do(func() {
			_ = syscall.Setrlimit(syscall.RLIMIT_AS, &syscall.Rlimit{Cur: 1, Max: 1})
			sink = make([]byte, 1<<30)
		})
	}},
}

func panicInPart(p, _ *Part) { p.Do(func() { panic(errors.New("bug")) }) }

func TestMain(m *testing.M) {
	if name := os.Getenv("OPTIONAL_TEST_CRASH"); name != "" {
		s := Open("node1", os.Getenv("OPTIONAL_TEST_DIR"), "1", discard)
		crashes[name].crash(s.Part("backup"), s.Part("route-check"))
		return
	}
	os.Exit(m.Run())
}

// The trace's format depends on the version of Go, so run this with the packages' GOTOOLCHAIN too.
func TestOpen_BlamesOnlyAPartsPanics(t *testing.T) {
	for name, c := range crashes {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for range 2 {
				cmd := exec.CommandContext(t.Context(), os.Args[0])
				cmd.Env = append(strings.Fields(c.env), "OPTIONAL_TEST_CRASH="+name, "OPTIONAL_TEST_DIR="+dir)
				if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 2 {
					t.Fatalf("%v; want a crash:\n%s", cmd.ProcessState, out)
				}
			}

			s := open(directory(filepath.Join(dir, Dir)), "1", time.Now(), discard)
			traces, err := Traces(dir)
			if err != nil || !strings.Contains(traces, "crash_test.go") {
				t.Errorf("Traces() = %q, %v; want the crash's", traces, err)
			}
			for _, part := range []string{"backup", "route-check"} {
				if got := s.Part(part).State() == LeftOut; got != (part == c.blamed) {
					t.Errorf("%s is left out: %v; the traces:\n%s", part, got, traces)
				}
			}
		})
	}
}

func TestBlame_ReadsEachFormat(t *testing.T) {
	for _, header := range []string{
		`goroutine 7 [running labels:{"part": "backup"}]:`, // Go 1.26
		`goroutine 7 [running] {part: backup}:`,            // Go 1.27
		`goroutine 7 gp=0xc0 m=0 mp=0x60 [running, locked to thread] {part: "backup"}:`,
	} {
		if got := blame("panic: bug\n\n" + header + "\nmain.main()\n"); got != "backup" {
			t.Errorf("blame(%s) = %q; want backup", header, got)
		}
	}
}
