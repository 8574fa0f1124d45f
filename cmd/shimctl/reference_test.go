package main

import (
	"testing"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/testkit/helpdoc"
)

func TestCommandReference_MatchesHelp(t *testing.T) {
	helpdoc.Check(t, newRoot(command.NewApp(nil, nil, nil)), *Update)
}
