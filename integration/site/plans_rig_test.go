package site

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"kineshim/internal/process/service"
)

const (
	screenColumns, screenRows = 80, 24
	// shortScreenEnd is in the last line of the status during an outage.
	shortScreenEnd = "If this doesn't help"
)

// operator follows the short status. Its bank has vault, which has opted in to recovery, books, which hasn't,
// and the exclusive db, all on node1. The cashiers have receipt 1 in their backups, and receipt 2 only on node1.
type operator struct {
	*bank
	// lastScreen has the last status of each host.
	lastScreen map[*Host]string
}

func newOperator(t *testing.T) operator {
	s := operator{bank: newBank(t), lastScreen: map[*Host]string{}}
	s.Node1.Write("/root/db.yaml", fmt.Sprintf(workloadFormat, "StatefulSet", "db", 1, dbPort, "exclusive", "0.2"))
	s.Node1.Run(`kubectl cordon node2; kubectl create -f db.yaml; kubectl rollout status statefulset db --timeout 2m
		kubectl uncordon node2`)

	s.setUp()
	s.storeReceipt(s.Node1, 1)
	s.optIn(s.vault.name)
	s.storeReceipt(s.Node1, 2)
	return s
}

// onTerminal returns what a command prints on a terminal, whatever its exit code, and the rows that it fills.
func (h *Host) onTerminal(command string) (text string, rows int) {
	h.site.t.Helper()
	command = fmt.Sprintf("stty cols %d rows %d; %s", screenColumns, screenRows, command)
	text = h.until("SHELL=/bin/bash script --quiet --command " + service.ShellQuote(command) + " /dev/null")
	text = strings.ReplaceAll(text, "\r", "")

	for line := range strings.SplitSeq(text, "\n") {
		rows += 1 + max(0, utf8.RuneCountInString(line)-1)/screenColumns
	}
	return text, rows
}

// status returns a host's status, with each step on one line. In an outage, it must fit on the screen.
func (s operator) status(h *Host) string {
	s.t.Helper()
	command := "shimctl status"
	if h == s.Witness {
		command = "raftwitness status"
	}

	text, rows := h.onTerminal(command)
	if text != s.lastScreen[h] {
		s.lastScreen[h] = text
		s.Logf("%s# %s (%d rows)\n%s", h.Name, command, rows, text)
		if strings.Contains(text, shortScreenEnd) && rows > screenRows {
			s.t.Errorf("the status has %d rows, want at most %d", rows, screenRows)
		}
	}
	return regexp.MustCompile(`\n {10}(\S)`).ReplaceAllString(text, " $1")
}

// awaitStatus waits until a host's status has all the texts.
func (s operator) awaitStatus(h *Host, texts ...string) (status string) {
	s.t.Helper()
	s.await("the status of "+h.Name, func() string {
		time.Sleep(retryEvery)
		status = s.status(h)
		return problem(contains(status, texts))
	})
	return status
}

// logScreens logs all views of a state, for those who review the wording.
func (s operator) logScreens(state string, h *Host) {
	s.t.Helper()
	for _, command := range []string{"shimctl status", "shimctl status --wide", "shimctl workloads"} {
		text, rows := h.onTerminal(command)
		s.Logf("screen %s: %s# %s (%d rows)\n%s", state, h.Name, command, rows, text)
	}
	s.status(s.Witness)
}

// awaitPlan waits until node2's status gives an application a fate, and returns the rest of that plan.
func (s operator) awaitPlan(application, fate string) string {
	s.t.Helper()
	heading := application + ": " + fate
	_, rest, _ := strings.Cut(s.awaitStatus(s.Node2, heading), heading)
	return regexp.MustCompile(`^.*(\n .*)*`).FindString(rest)
}

// follow runs a plan's commands, which must all be for node2, and confirms them.
func (s operator) follow(plan string) {
	s.t.Helper()
	for _, command := range s.advisedOn(s.Node2, plan) {
		phrase := "replace files"
		if strings.Contains(command, "node off") {
			phrase = "node1 is off"
		}
		s.Node2.Run(answer(phrase, command))
	}
}

// requireNotRestored requires that node2 has none of a cashier's files, and that it doesn't answer.
func (s operator) requireNotRestored(c *cashier) {
	s.t.Helper()
	s.Node2.Run(fmt.Sprintf(`if find /var/lib/rancher -path '*_%s*/bank.db' | grep .; then false; fi
		! curl -sf -m 2 http://%s:%s`, c.name, s.Node2.Address, c.port))
}

// awaitDB waits until db answers from a server.
func (s operator) awaitDB(h *Host) {
	s.t.Helper()
	h.Until("kubectl get pod db-0 -o wide", "1/1", h.Name)
	s.await("db answers", func() string { return problem(s.request(dbPort)) })
}
