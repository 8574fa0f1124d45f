package service

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestUnitsAreReadAsSystemctlShowsThem(t *testing.T) {
	got := parseProperties("LoadState=loaded\nAfter=a.service b.service\nUser=\n\nExecStart={ path=/usr/bin/x ; " +
		"argv[]=x --a=b }\n")
	want := map[string]string{
		"LoadState": "loaded", "After": "a.service b.service", "User": "",
		"ExecStart": "{ path=/usr/bin/x ; argv[]=x --a=b }",
	}
	if !maps.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

// What needs the datastore is started after it, and stopped before it.
func TestKubernetesIsOrderedAfterTheDatastore(t *testing.T) {
	text, err := os.ReadFile("../../../deploy/systemd/kineshim.service")
	if err != nil {
		t.Fatal(err)
	}
	var before []string
	for line := range strings.Lines(string(text)) {
		if names, ok := strings.CutPrefix(line, "Before="); ok {
			before = append(before, strings.Fields(names)...)
		}
	}
	if !slices.Equal(before, KubernetesUnits) {
		t.Errorf("the unit is ordered before %v, not before %v", before, KubernetesUnits)
	}
}
