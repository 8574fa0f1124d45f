package words

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

func TestSay_ChoosesWordsOfFeatures(t *testing.T) {
	reindexing := func(d observed.Reindexing) any {
		return observed.OutdatedIndexes{Databases: []observed.Reindexing{d}}
	}
	unbound := func(operation string) any {
		claim := observed.UnboundClaim{Claim: "a/b", Operation: operation, Server: "node2"}
		return observed.StaleVolumes{Unbound: []observed.UnboundClaim{claim}}
	}

	for _, c := range []struct {
		params  any
		want    string
		waiting bool
	}{
		{params: observed.UnfinishedRecovery{AwaitsPromotion: true}, want: "shimctl promote node1"},
		{params: observed.UnfinishedRecovery{Keys: 3}, want: "restoring 3 keys; don't start k3s yet"},

		{params: observed.LowSpace{WorthShrinking: true}, want: "TRUNCATE"},
		{params: observed.LowSpace{Disks: []observed.DiskUse{{WALBytes: 2 << 30, RetainedBytes: 1 << 30}}},
			want: "WAL 2.0 GiB (1.0 GiB for the standby"},
		{reindexing(observed.Reindexing{Stage: observed.ReindexWhileRefusing}), "sessions are refused", true},
		{reindexing(observed.Reindexing{Stage: observed.ReindexAfterTakeover}), "if node1 takes over", false},
		{reindexing(observed.Reindexing{Stage: observed.ReindexFailed, NoSpace: true}), "disk space on node1", false},
		{reindexing(observed.Reindexing{Stage: observed.ReindexFailed, Remedy: "delete a row"}), "delete a row", false},

		{params: observed.RollingRestart{InProgress: true, Canceled: true, Reason: "x"}, want: "was canceled, but x."},
		{params: observed.StoppedRestart{Restarting: "node2", ByHand: "sudo reboot"}, want: "run there: sudo reboot"},
		{params: observed.StoppedRestart{Restarting: "node2", HasReported: true}, want: "fix what node2 has reported"},

		{params: unbound(""), want: "Recreate the PersistentVolume of a/b"},
		{params: unbound("release"), want: "volumes release a/b on node2, with the same options"},
		{params: unbound("move"), want: "volumes move a/b on node2. If node2 is down, run it on the other server"},
	} {
		got := SayOne(health.Fail("code", "node1", c.params))
		text := fmt.Sprint(got.Summary, got.Details, got.Remedy)
		if !strings.Contains(text, c.want) || got.Waiting != c.waiting {
			t.Errorf("%+v: got %s, waiting: %t; want %q, waiting: %t", c.params, text, got.Waiting, c.want, c.waiting)
		}
	}
}

func TestSetAside_CommandDeletesOnlyItsDirectory(t *testing.T) {
	parent := t.TempDir()
	for _, name := range []string{"it's $a *", "other"} {
		if err := os.Mkdir(filepath.Join(parent, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	aside := observed.SetAside{Server: "node1", Directories: []observed.Leftover{{Path: parent + "/it's $a *"}}}
	remedy := Say(health.Report{health.Fail(healthcode.VolumeSetAside, "", aside)}).Sanitized()[0].Remedy[0]

	_, command, _ := strings.Cut(remedy, "on node1: sudo ")
	shell := exec.CommandContext(t.Context(), "sh", "-c", command)
	shell.Dir = parent
	if err := shell.Run(); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(parent); len(left) != 1 || left[0].Name() != "other" {
		t.Errorf("%q has left %v, %v; want only the other directory", command, left, err)
	}
}

func TestLeftover_HasNoCommandThatReportWouldAlter(t *testing.T) {
	for _, path := range []string{"/a\nb", "/a\xffb", strings.Repeat("/a", 500)} {
		if _, remedy := Leftover("node1", observed.Leftover{Path: path}); strings.Contains(remedy, "sudo") {
			t.Errorf("Leftover() has the remedy %q, want no command", remedy)
		}
	}
}
