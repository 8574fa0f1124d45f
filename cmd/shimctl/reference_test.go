package main

import (
	"testing"

	"kineshim/testkit/helpdoc"
)

func TestCommandReference_MatchesHelp(t *testing.T) {
	helpdoc.Check(t, new(app).rootCommand(), *update)
}
