package unitstatus

import (
	"testing"
)

// No journal causes a panic.
func FuzzJournal(f *testing.F) {
	f.Add([]byte(`{"MESSAGE":"kineshim: no space","_PID":"7","_SYSTEMD_INVOCATION_ID":"1"}` + "\n" +
		`{"MESSAGE":"exited","INVOCATION_ID":"1","MESSAGE_ID":"` + processExit + "\"}\n" +
		`{"MESSAGE":"failed","INVOCATION_ID":"1","MESSAGE_ID":"` + unitFailed + "\"}\n"))

	f.Fuzz(func(_ *testing.T, out []byte) { parseJournal(out).lastFailure("kineshim") })
}
