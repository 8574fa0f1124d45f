package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// goTestTimeout ends a test that hangs. It is several times the longest test or batch.
const goTestTimeout = time.Hour

// runAlone runs a test that is a whole command.
func (c *check) runAlone(t test, log io.Writer) error {
	cmd := c.command(t.suite)
	cmd.Env = append(cmd.Env, "TEST="+t.name)

	began, seen := time.Now(), newTally(c.acceptedSkips)
	succeeded, err := follow(cmd, log, func(e event) error {
		seen.add(e)
		return nil
	})
	if err != nil {
		return err
	}

	callsGoTest := strings.Contains(t.suite.command, `"$@"`)
	if !succeeded {
		seen.problems = append(seen.problems, "the command failed")
	} else if callsGoTest && len(seen.seconds) == 0 {
		seen.problems = append(seen.problems, "no test ran")
	}
	return c.record(t, seen.status(), time.Since(began), seen.problems...)
}

// runBatch runs tests of one package in one process, and records each when it ends.
func (c *check) runBatch(batch []test, log io.Writer) error {
	var names []string
	seen := map[test]*tally{}
	for _, t := range batch {
		names = append(names, t.name)
		seen[t] = newTally(c.acceptedSkips)
	}

	s := batch[0].suite
	cmd := c.command(s, "-run="+pattern(names), fmt.Sprint("-parallel=", max(1, s.parallel)))
	succeeded, err := follow(cmd, log, func(e event) error {
		i := slices.IndexFunc(batch, func(t test) bool { return isWithin(e.Test, t.name) })
		if i < 0 {
			return nil
		}

		t := batch[i]
		seen[t].add(e)
		if e.endsTest() && e.Test == t.name {
			return c.record(t, seen[t].status(), seen[t].took(t.name), seen[t].problems...)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return c.finishBatch(batch, seen, succeeded)
}

// finishBatch accounts for what has gone wrong without the failure of one of the batch's tests.
func (c *check) finishBatch(batch []test, seen map[test]*tally, succeeded bool) error {
	var ended, cutOff []test
	hasFailure := false
	for _, t := range batch {
		if c.tried[t] {
			ended = append(ended, t)
			hasFailure = hasFailure || seen[t].status() == failed
		} else if len(seen[t].running) > 0 {
			cutOff = append(cutOff, t)
		}
	}

	var suspects []test
	var problem string
	switch {
	case len(cutOff) > 0:
		suspects, problem = cutOff, "its process exited early, as after a panic or a timeout"
	case len(ended) == 0:
		suspects, problem = batch, "it didn't start: its build or setup failed, or there is no such test"
	case !succeeded && !hasFailure:
		suspects, problem = ended, "its process failed outside the test, as in a shared cleanup"
	}

	// Any other test that didn't start stays pending, for the next batch.
	for _, t := range suspects {
		if err := c.record(t, failed, seen[t].took(t.name), problem); err != nil {
			return err
		}
	}
	return nil
}

func (c *check) command(s *suite, flags ...string) *exec.Cmd {
	flags = append(flags, "-json", "-count=1", "-vet=off", fmt.Sprint("-timeout=", goTestTimeout))
	if len(c.excluded) > 0 {
		flags = append(flags, "-skip="+pattern(slices.Sorted(maps.Keys(c.excluded))))
	}
	return shell(s.command, flags...)
}

// makeVariables are meant for the check. To the make targets that it calls, they mean something
// else.
var makeVariables = []string{"MAKEFLAGS", "MAKEOVERRIDES", "MINUTES", "ONLY", "OUT"}

// shell leaves the command in our process group, so that Ctrl-C stops it too.
func shell(command string, args ...string) *exec.Cmd {
	cmd := exec.Command("bash", append([]string{"-euo", "pipefail", "-c", command, "release-check"}, args...)...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return slices.Contains(makeVariables, name)
	})
	return cmd
}

// follow runs the command, logs its output as text, and passes each event to handle. After an
// error, it still lets the command finish, so that the tests remove their clusters.
func follow(cmd *exec.Cmd, log io.Writer, handle func(event) error) (succeeded bool, err error) {
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return false, err
	}
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		return false, err
	}

	handleErr := readEvents(stdout, log, handle)
	_, drainErr := io.Copy(io.Discard, stdout)
	return cmd.Wait() == nil, errors.Join(handleErr, drainErr)
}

func readEvents(from io.Reader, log io.Writer, handle func(event) error) error {
	lines := bufio.NewReader(from)
	for {
		line, readErr := lines.ReadString('\n')
		e := parseEvent(line)
		if _, err := io.WriteString(log, e.Output); err != nil {
			return err
		}
		if err := handle(e); err != nil {
			return err
		}

		if readErr == io.EOF {
			return nil
		}
		if readErr != nil {
			return readErr
		}
	}
}
