package main

import (
	"context"
	"errors"
	"strings"
	"testing"

	"kineshim/proto"
)

// A misspelled command must not look like a success to a script.
func TestUsage_MisspelledSubcommandFails(t *testing.T) {
	s := []string{serve(t, &control{status: always(paired())})}
	for _, args := range []string{"operator revok alice", "node replce b", "witness replac",
		"notify tets", "certificates renw", "postgres upgrad", "snapshot sav x"} {
		group, rest, _ := strings.Cut(args, " ")
		word, _, _ := strings.Cut(rest, " ")
		invoke(t, s, "", strings.Fields(args)...).expect(t, exitUsage, "stderr: "+group+" has no command \""+word+"\"")
		invoke(t, s, "", group).expect(t, exitFine, "Available Commands")
	}
}

func TestUsage_ErrorsSendNoRequest(t *testing.T) {
	c := &control{status: func(context.Context) (*proto.StatusResponse, error) { return nil, errors.New("asked") }}
	s := serve(t, c)
	for _, args := range [][]string{
		{"frobnicate"}, {"status", "extra"}, {"status", "--watch", "5s"}, {"status", "--watch=1ms"},
		{"status", "-o", "xml"}, {"status", "--nonsense"},
		{"promote"}, {"promote", "a", "b"}, {"history", "x"}, {"pause", "x"}, {"version", "x"}, {"status", "--timeout=0"},
	} {
		r := invoke(t, []string{s}, "", args...)
		r.expect(t, exitUsage, "stderr: See shimctl --help.")
		if strings.Contains(r.stderr, "asked") {
			t.Errorf("%v asked the node", args)
		}
	}
}

func TestHelp_HasExamples(t *testing.T) {
	for _, args := range [][]string{{"--help"}, {}, {"status", "--help"}, {"promote", "--help"},
		{"history", "--help"}, {"pause", "--help"}, {"resume", "--help"}} {
		invoke(t, nil, "", args...).expect(t, exitFine, "Examples:\n  ")
	}
}

func TestHelp_EveryCommandHasGroup(t *testing.T) {
	root := new(app).rootCommand()
	root.InitDefaultHelpCmd()
	for _, c := range root.Commands() {
		if !root.ContainsGroup(c.GroupID) {
			t.Errorf("%s is in no group of the help", c.CommandPath())
		}
	}
	invoke(t, nil, "", "--help").expect(t, exitFine,
		"Everyday Commands", "Maintenance Commands", "Data Commands", "Setup Commands", "Emergency Commands")
}
