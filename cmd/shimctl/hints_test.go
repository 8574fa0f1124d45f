package main

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/hint"
	"kineshim/proto"
)

var hintLine = regexp.MustCompile(`(?m)^  (\S.*?)   `)

// hintsFor returns the lines that shimctl suggests for a mistake, which must not reach the server.
func hintsFor(t *testing.T, typed string) []string {
	t.Helper()
	node := &FakeNode{OnStatus: func(context.Context) (*proto.StatusResponse, error) {
		t.Errorf("%q has sent a request", typed)
		return nil, errors.New("asked")
	}}
	r := shimctl.Invoke(t, []string{Serve(t, node)}, "", strings.Fields(typed)...)
	if r.Code != exitcode.Usage || r.Stdout != "" {
		t.Errorf("%q: exit code %d, and output %q; want a usage error", typed, r.Code, r.Stdout)
	}

	var lines []string
	for _, match := range hintLine.FindAllStringSubmatch(r.Stderr, -1) {
		lines = append(lines, match[1])
	}
	return lines
}

func TestHints_LeadToTheRightCommand(t *testing.T) {
	for typed, want := range map[string]string{
		"restart":                 "maintenance restart",
		"reboot --now":            "maintenance restart",
		"help restart":            "maintenance restart",
		"restart --help":          "maintenance restart",
		"restore":                 "backup restore, snapshot restore, volumes restore",
		"restore backup":          "backup restore",
		"init --k3s":              "kineshim init",
		"join":                    "kineshim join, raftwitness join, node replace",
		"failover":                "promote",
		"switchover node2":        "promote",
		"health":                  "status, doctor",
		"STATUS":                  "status",
		"stauts":                  "status",
		"unpause":                 "resume",
		"maintainance start":      "maintenance",
		"create database shop":    "database create",
		"list backups":            "backup list",
		"backup create --to /mnt": "backup now, backup setup",
		"backup help":             "backup",
		"help backup restor":      "backup restore",
		"database delete shop":    "database drop",
		"config show":             "config get",
		"volumes ls":              "volumes list",
		"volumes guad":            "",
		"rest":                    "maintenance restart, backup restore, snapshot restore, volumes restore",
		"disk_trouble":            "explain disk_trouble",
		"thaw":                    "",
		"resize":                  "",
		"rename":                  "",
		"service":                 "",
	} {
		got := strings.NewReplacer("shimctl ", "", " --help", "").Replace(strings.Join(hintsFor(t, typed), ", "))
		if got != want {
			t.Errorf("%q suggests %q; want %q", typed, got, want)
		}
	}
}

// A guess that has become a command, or whose target was renamed, would otherwise go unnoticed.
func TestHints_EveryGuessLeadsToAllItsTargets(t *testing.T) {
	for typed, targets := range hint.Guesses() {
		if got := hintsFor(t, typed); len(got) != len(targets) {
			t.Errorf("%q suggests %q; want %q", typed, got, targets)
		}
	}
}

func commandPaths(parent *cobra.Command) []string {
	var paths []string
	for _, c := range parent.Commands() {
		if !c.Hidden {
			paths = append(paths, strings.TrimPrefix(c.CommandPath(), "shimctl "))
			paths = append(paths, commandPaths(c)...)
		}
	}
	return paths
}

// Each command is suggested for its name with a doubled letter. If that line is pasted, it prints
// help or only reads.
func TestHints_AreSafeToPaste(t *testing.T) {
	reads := regexp.MustCompile(`^(status|history|doctor|explain|version|upgrade-check|workloads|volumes)$|` +
		` (list|get|status)$`)

	for _, path := range commandPaths(newRoot(command.NewApp(nil, nil, nil))) {
		got := hintsFor(t, path+path[len(path)-1:])
		switch {
		case slices.Contains(got, "shimctl "+path+" --help"):
			shimctl.Invoke(t, nil, "", strings.Fields(path+" --help")...).Expect(t, exitcode.OK, "Usage:")
		case !slices.Contains(got, "shimctl "+path):
			t.Errorf("a misspelled %q suggests %q", path, got)
		case !reads.MatchString(path):
			t.Errorf("%q is suggested without --help, but may change something", path)
		}
	}
}

func TestHelp_TopicsStillWork(t *testing.T) {
	for _, typed := range []string{"help", "help backup", "help promote node2", "help volumes guard"} {
		shimctl.Invoke(t, nil, "", strings.Fields(typed)...).Expect(t, exitcode.OK, "Usage:")
	}
}

func TestHelp_AsArgumentLeadsToFlag(t *testing.T) {
	shimctl.Invoke(t, nil, "", "status", "help").Expect(t, exitcode.Usage, "stderr: For help: shimctl status --help")
}

func TestHelp_OmitsCommandsForSystemd(t *testing.T) {
	help := shimctl.Invoke(t, nil, "", "volumes", "--help").Stdout
	if regexp.MustCompile(`guard|thaw`).MatchString(help) {
		t.Errorf("the help offers guard or thaw:\n%s", help)
	}
}
