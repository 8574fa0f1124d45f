package testenv

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// recorder records how a test would have ended.
type recorder struct {
	testing.TB
	result string
}

func (r *recorder) Skipf(format string, args ...any)  { r.stop("skip: "+format, args) }
func (r *recorder) Fatalf(format string, args ...any) { r.stop("fail: "+format, args) }

func (r *recorder) stop(format string, args []any) {
	r.result = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func wantResult(t *testing.T, want string, test func(testing.TB)) {
	t.Helper()
	r, done := &recorder{TB: t, result: "pass"}, make(chan struct{})
	go func() {
		defer close(done)
		test(r)
	}()
	<-done
	if r.result != want {
		t.Errorf("got %q, want %q", r.result, want)
	}
}

func TestProgram_SkipsOrFailsIfMissing(t *testing.T) {
	missing := func(t testing.TB) { Program(t, "no-such-program") }
	t.Setenv(strictVariable, "")
	wantResult(t, "skip: needs the program no-such-program", missing)
	t.Setenv(strictVariable, "1")
	wantResult(t, "fail: needs the program no-such-program (KINESHIM_TEST_STRICT=1 forbids skipping)", missing)
	wantResult(t, "pass", func(t testing.TB) { Program(t, "sh") })
}

func TestEventually_ReportsLastState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		wantResult(t, "fail: timed out after 2m0s waiting until it works: broken for 2m0s", func(t testing.TB) {
			Eventually(t, "it works", func() error { return fmt.Errorf("broken for %v", time.Since(began)) })
		})
	})
}

func TestUntil_ReturnsOnceTrue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		Until(t, "a second has passed", func() bool { return time.Since(began) >= time.Second })
		if took := time.Since(began); took > time.Second+pollInterval {
			t.Errorf("returned after %v", took)
		}
	})
}
