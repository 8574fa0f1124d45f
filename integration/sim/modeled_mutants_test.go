package sim

import (
	"slices"
	"testing"
)

// byExploration is the search in integration/explore. It stops at its first violation.
var byExploration = killer{pkg: "integration/explore", test: "TestSearch"}

// modeledMutants break rules that its model has. The search must find each one without a scenario.
var modeledMutants = []string{
	"order", "solo-before-recorded", "insync", "whole", "provisional-serves",
	"standby-ahead-ignored", "restart-trusted", "outdated-position-trusted", "takeover-outlives-postgres",
	"failed-start-ends-wait", "silence-ends-wait", "erased-forks-trusted", "unverified-not-noted", "tail-unchecked",
	"search-verification-kept", "search-old-position-of-standby", "outdated-record-trusted",
	"solo-without-serving",
}

func TestModeledMutantsAreFound(t *testing.T) {
	var modeled []mutant
	for _, m := range allMutants {
		if slices.Contains(modeledMutants, m.name) {
			m.killer = byExploration
			modeled = append(modeled, m)
		}
	}
	if len(modeled) != len(modeledMutants) {
		t.Fatalf("only %d of the %d names in modeledMutants are mutants", len(modeled), len(modeledMutants))
	}

	killAll(t, modeled)
}
