package proto

import (
	"strings"
	"testing"
)

func TestNobodyIsToldToWaitForAFaultThatLasts(t *testing.T) {
	for reason, wait := range map[string]bool{
		"the standby b is still catching up":  true,
		"the standby is being proved in sync": true,
		"the standby b is connected, but has stored nothing for 6s: its disk hangs, " +
			"or large packets are lost on the way (MTU). Run shimctl doctor on both data nodes": false,
		"the witness w answers, but doesn't store the cluster record: check its disk and its log": false,
	} {
		advice := (&StatusResponse{Serving: true, NotArmed: []string{reason}}).Advice()
		if len(advice) != 1 || strings.HasPrefix(advice[0], "wait") != wait ||
			!strings.Contains(advice[0], "shimctl doctor") {
			t.Errorf("%s: the advice is %q", reason, advice)
		}
	}
}
