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
