package fsutil

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestWithin_AbandonsOneCallAndRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls, began, back := 0, time.Now(), make(chan struct{})
		read := func() (string, error) {
			return Within(time.Second, "read", "/nas/file", func(string) (string, error) {
				calls++
				<-back
				return "content", nil
			})
		}
		for range 3 {
			if _, err := read(); !errors.Is(err, ErrStalled) || time.Since(began) != time.Second {
				t.Fatalf("%v after %v", err, time.Since(began))
			}
		}
		close(back)
		synctest.Wait()
		if got, err := read(); got != "content" || err != nil || calls != 2 {
			t.Errorf("%q, %v, after %d calls", got, err, calls)
		}
	})
}
