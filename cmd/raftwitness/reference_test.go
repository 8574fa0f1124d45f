package main

import (
	"flag"
	"testing"

	"kineshim/testkit/helpdoc"
)

var update = flag.Bool("update", false, "write docs/reference/raftwitness.md")

func TestCommandReference_MatchesHelp(t *testing.T) {
	helpdoc.Check(t, new(options).rootCommand(), *update)
}
