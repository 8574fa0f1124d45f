package main

import (
	"flag"
	"testing"

	"kineshim/testkit/helpdoc"
)

var update = flag.Bool("update", false, "write docs/reference/kineshim.md")

func TestCommandReference_MatchesHelp(t *testing.T) {
	helpdoc.Check(t, new(options).rootCommand(), *update)
}
