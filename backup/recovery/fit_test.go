package recovery

import (
	"strings"
	"testing"
)

func TestFit_RefusesAnOlderPostgreSQL(t *testing.T) {
	src := readBackup(t)
	src.data.Config.Postgres = 17
	err := src.Fit(Target{DataDir: t.TempDir(), PostgresMajor: 15})
	if err == nil || !strings.Contains(err.Error(), "install 17") {
		t.Errorf("got %v", err)
	}
	must(t, src.Fit(Target{DataDir: t.TempDir(), PostgresMajor: 18}))
}

func TestFit_DropsTheOldServersAddresses(t *testing.T) {
	for hasVIP, want := range map[bool]string{true: "port: 5432", false: "- 127.0.0.1:5432"} {
		src := readBackup(t)
		src.Old.Applications.Listen = []string{"192.0.2.10:5432"}
		must(t, src.Fit(Target{DataDir: t.TempDir(), HasVIP: hasVIP}))
		x := src.settings[applicationsSection]
		text := x.Text(applicationsSection)
		if !strings.Contains(text, want) || strings.Contains(text, "192.0.2.10") || !strings.Contains(text, "/old/password") {
			t.Errorf("with a virtual address: %t:\n%s", hasVIP, text)
		}
		if !strings.Contains(text, "namespace: web") || !strings.Contains(text, "requests:") {
			t.Errorf("with a virtual address: %t: the owner or the permission is lost:\n%s", hasVIP, text)
		}
		for _, part := range []string{"own disk", "won't listen"} {
			if !strings.Contains(strings.Join(src.Warnings, "\n"), part) {
				t.Errorf("no %q in %q", part, src.Warnings)
			}
		}
	}
}
