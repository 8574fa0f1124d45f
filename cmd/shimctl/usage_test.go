package main

import (
	"context"
	"errors"
	"strings"
	"testing"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/version"
	"kineshim/proto"
)

var shimctl = Shimctl(newRoot)

// A misspelled command must not look like a success to a script.
func TestUsage_MisspelledSubcommandFails(t *testing.T) {
	s := []string{Serve(t, &FakeNode{OnStatus: Always(Paired())})}
	for _, args := range []string{"operator revok alice", "node replce b", "witness replac",
		"notify tets", "certificates renw", "postgres upgrad", "snapshot sav x"} {
		group, rest, _ := strings.Cut(args, " ")
		word, _, _ := strings.Cut(rest, " ")
		shimctl.Invoke(t, s, "", strings.Fields(args)...).Expect(t, exitcode.Usage,
			"stderr: "+group+" has no command \""+word+"\"")
		shimctl.Invoke(t, s, "", group).Expect(t, exitcode.OK, "Available Commands")
	}
}

func TestUsage_ErrorsSendNoRequest(t *testing.T) {
	c := &FakeNode{OnStatus: func(context.Context) (*proto.StatusResponse, error) { return nil, errors.New("asked") }}
	s := Serve(t, c)
	for _, args := range [][]string{
		{"frobnicate"}, {"status", "extra"}, {"status", "--watch", "5s"}, {"status", "--watch=1ms"},
		{"status", "-o", "xml"}, {"status", "--nonsense"},
		{"promote"}, {"promote", "a", "b"}, {"history", "x"}, {"pause", "x"}, {"version", "x"}, {"status", "--timeout=0"},
	} {
		r := shimctl.Invoke(t, []string{s}, "", args...)
		r.Expect(t, exitcode.Usage, "stderr: See shimctl --help.")
		if strings.Contains(r.Stderr, "asked") {
			t.Errorf("%v asked the node", args)
		}
	}
}

func TestVersionFlag_BelongsToTheRootOnly(t *testing.T) {
	r := shimctl.Invoke(t, nil, "", "--version")
	r.Expect(t, exitcode.OK)
	if want := version.Version + "\n"; r.Stdout != want {
		t.Errorf("--version printed %q, want %q", r.Stdout, want)
	}

	shimctl.Invoke(t, nil, "", "status", "--version").Expect(t, exitcode.Usage, "stderr: unknown flag")
	shimctl.Invoke(t, nil, "", "k3s", "install-command", "--version").
		Expect(t, exitcode.Usage, "stderr: flag needs an argument")
}

func TestHelp_HasExamples(t *testing.T) {
	for _, args := range [][]string{{"--help"}, {}, {"status", "--help"}, {"promote", "--help"},
		{"history", "--help"}, {"pause", "--help"}, {"resume", "--help"}} {
		shimctl.Invoke(t, nil, "", args...).Expect(t, exitcode.OK, "Examples:\n  ")
	}
}

func TestHelp_EveryCommandHasGroup(t *testing.T) {
	root := newRoot(command.NewApp(nil, nil, nil))
	root.InitDefaultHelpCmd()
	for _, c := range root.Commands() {
		if !root.ContainsGroup(c.GroupID) {
			t.Errorf("%s is in no group of the help", c.CommandPath())
		}
	}
	shimctl.Invoke(t, nil, "", "--help").Expect(t, exitcode.OK,
		"Everyday Commands", "Maintenance Commands", "Data Commands", "Setup Commands", "Emergency Commands")
}

func TestHelp_FitsOneScreen(t *testing.T) {
	help := shimctl.Invoke(t, nil, "", "--help").Stdout
	if lines := strings.Count(help, "\n"); lines > 40 {
		t.Errorf("the help has %d lines, want at most 40:\n%s", lines, help)
	}

	described := shimctl.Invoke(t, nil, "", "help", "--all").Stdout
	for _, c := range newRoot(command.NewApp(nil, nil, nil)).Commands() {
		if !strings.Contains(help, " "+c.Name()) && c.IsAvailableCommand() {
			t.Errorf("the help lacks %s", c.Name())
		}
		if !strings.Contains(described, c.Short) {
			t.Errorf("help --all doesn't describe %s", c.Name())
		}
	}
}

func TestHelp_ExamplesParse(t *testing.T) {
	for line := range strings.Lines(newRoot(command.NewApp(nil, nil, nil)).Example) {
		example, _, _ := strings.Cut(strings.TrimSpace(line), "   ")
		if err := parseCommand(strings.Fields(example)[1:]); err != nil {
			t.Errorf("%s: %v", example, err)
		}
	}
}

func TestHelp_ShowsNoValuesOfPlainSwitches(t *testing.T) {
	for _, args := range []string{"--help", "help --all", "promote --help", "database create --help"} {
		if help := shimctl.Invoke(t, nil, "", strings.Fields(args)...).Stdout; strings.Contains(help, "true|false") {
			t.Errorf("shimctl %s:\n%s", args, help)
		}
	}
}
