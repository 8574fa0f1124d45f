package console

import (
	"strings"
	"testing"
	"time"
)

func TestWaitReport_LimitsRate(t *testing.T) {
	var out strings.Builder
	r := WaitReport{Out: &out, Began: time.Unix(0, 0)}
	for s := range int64(40) {
		r.Show(map[bool]string{true: "starting", false: "catching up"}[s < 3], time.Unix(s, 0))
	}
	if want := "waiting (2s): starting\nwaiting (4s): catching up\nwaiting (34s): catching up\n"; out.String() != want {
		t.Errorf("got\n%s", &out)
	}
}
