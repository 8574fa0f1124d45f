package journald

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueue_OutlastsBlockedOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		q, began := NewQueue(w), time.Now()
		const lines = 3000
		for i := range lines {
			fmt.Fprintf(q, "%1000d\n", i)
		}
		if q.Flush(); time.Since(began) != patience+flushTimeout {
			t.Errorf("blocked for %v", time.Since(began))
		}
		go func() {
			q.Flush()
			fmt.Fprintln(q, "afterwards")
			w.Close() // without a flush, as in a crash
		}()
		text, _ := io.ReadAll(r) // it ends at Close
		got := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
		kept := len(got) - 2
		if !strings.HasPrefix(got[kept], fmt.Sprint(lines-kept, " log lines were dropped")) || got[kept+1] != "afterwards" ||
			strings.TrimSpace(got[kept-1]) != fmt.Sprint(kept-1) || len(text) > 2*maxQueued {
			t.Errorf("%d lines, which end with %q", len(got), got[kept:])
		}
	})
}
