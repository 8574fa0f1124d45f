package unitstatus

import (
	"bytes"
	"context"
	"encoding/json"
	"os/exec"
	"slices"
	"strconv"
	"strings"
)

const (
	// journalEntries covers a failed start and the beginning of the next one.
	journalEntries = 300
	// maxErrorLines limits a quoted error. A configuration file gets a line for each mistake.
	maxErrorLines = 12
)

// IDs of systemd's messages; see its catalog.
const (
	unitStarting = "7d4958e842da4a758f6c1cdc7b36dcc5"
	unitFailed   = "d9b373ed55a64feb8242e02dbe79a49c"
	processExit  = "98e322203f7a4ed290d09fe03c09fe15"
	spawnFailed  = "641257651c1b4ec9a8624d7a40a9e1e7"
)

// entry is a journal entry; see systemd.journal-fields(7).
type entry struct {
	Message   string `json:"MESSAGE"`
	ID        string `json:"MESSAGE_ID"`
	PID       string `json:"_PID"`
	JobResult string `json:"JOB_RESULT"`
}

// journal has a unit's latest entries, oldest first.
type journal []entry

// readJournal returns nothing if this user can't read the journal.
func readJournal(ctx context.Context, unit string) journal {
	out, _ := exec.CommandContext(ctx, "journalctl", "--unit", unit, "--boot", "--lines", strconv.Itoa(journalEntries),
		"--output", "json", "--no-pager", "--quiet").Output()
	return parseJournal(out)
}

// parseJournal skips entries whose message is binary.
func parseJournal(out []byte) (j journal) {
	for line := range bytes.Lines(out) {
		var e entry
		if json.Unmarshal(line, &e) == nil {
			j = append(j, e)
		}
	}
	return j
}

// lastFailure returns why the latest failed run of the program has failed; "" if that isn't known.
func (j journal) lastFailure(program string) string {
	run := j.lastFailedRun()
	// The first match is the main process's. ExecStopPost may fail too.
	for i, e := range run {
		switch {
		case e.ID == spawnFailed: // the message before it has the cause
			return run.outputOf(e.PID)
		case strings.HasPrefix(e.Message, "panic: "), strings.HasPrefix(e.Message, "fatal error: "):
			return e.Message
		case strings.HasPrefix(e.Message, program+": ") && run.isOfMainProcess(i):
			return strings.TrimPrefix(run[i:].outputOf(e.PID), program+": ")
		}
	}
	var lines []string
	for _, e := range run {
		if e.ID == processExit || e.ID == unitFailed {
			lines = append(lines, strings.TrimPrefix(e.Message, program+".service: "))
		}
	}
	return strings.Join(lines, "\n")
}

// outputOf returns the first messages of a process.
func (j journal) outputOf(pid string) string {
	var lines []string
	for _, e := range j {
		if e.PID == pid && len(lines) < maxErrorLines {
			lines = append(lines, e.Message)
		}
	}
	return strings.Join(lines, "\n")
}

// isOfMainProcess reports whether the entry at i is from the first process that has logged anything.
func (j journal) isOfMainProcess(i int) bool {
	return j[slices.IndexFunc(j, func(e entry) bool { return e.PID != systemdPID || e == j[i] })].PID == j[i].PID
}

const systemdPID = "1"

// lastFailedRun returns the entries from the start before the last failure up to the next start. A
// process's last output may be stored after systemd's message about its exit.
func (j journal) lastFailedRun() journal {
	end, failed := len(j), false
	for i, e := range slices.Backward(j) {
		switch {
		case e.ID == unitFailed:
			failed = true
		case e.ID == unitStarting && failed:
			return j[i:end]
		case e.ID == unitStarting:
			end = i
		}
	}
	if !failed {
		return nil
	}
	return j[:end]
}

func (j journal) lastFromSystemd() string {
	for _, e := range slices.Backward(j) {
		if e.PID == systemdPID {
			return e.Message
		}
	}
	return ""
}

// dependencyFailed reports whether the latest job failed because of another unit.
func (j journal) dependencyFailed() bool {
	for _, e := range slices.Backward(j) {
		if e.JobResult != "" {
			return e.JobResult == "dependency"
		}
	}
	return false
}
