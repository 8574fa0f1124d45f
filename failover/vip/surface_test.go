package vip

import (
	"strings"
	"testing"

	"kineshim/testkit/surface"
)

func TestReleasesAreKept(t *testing.T) {
	var names []string
	for _, v := range new(hook).environment(hookEvent{}, 1) {
		name, _, _ := strings.Cut(v, "=")
		names = append(names, "environment "+name)
	}
	surface.Check(t, "hook", names)
}
