package main

import (
	"testing"

	"kineshim/testkit/helpdoc"
)

func TestCommandReference_MatchesHelp(t *testing.T) {
	helpdoc.Check(t, new(app).rootCommand(), *update)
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
