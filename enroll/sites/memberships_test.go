package sites

import (
	"bytes"
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/internal/record"
	"kineshim/raftwitness/votertest"
)

// Other directories beside those of clusters are ignored, and a damaged identity doesn't keep the
// witness from voting in the other clusters.
func TestMemberships_AreIndependent(t *testing.T) {
	dir := t.TempDir()
	joined := func(as string, role record.Role) string {
		t.Helper()
		id := votertest.Identities(votertest.Promise, map[string]string{"a": "a:1", "b": "b:1", "w": "w:1"})["w"]
		if role == record.Data {
			id = votertest.Identities(votertest.Promise, map[string]string{"a": "a:1", "b": "b:1", "w": "w:1"})["b"]
		}
		if err := id.Save(filepath.Join(dir, cmp.Or(as, id.ClusterID))); err != nil {
			t.Fatal(err)
		}
		return id.ClusterID
	}
	good, data, copied := joined("", record.Witness), joined("",
		record.Data), joined("0123456789abcdef.bak", record.Witness)
	other, damaged := joined("0123456789abcdef", record.Witness), joined("", record.Witness)
	for _, err := range []error{
		os.WriteFile(filepath.Join(dir, damaged, "identity.json"), []byte("{"), 0o600),
		os.MkdirAll(filepath.Join(dir, "lost+found", "identity.json"), 0o700),
		os.MkdirAll(filepath.Join(dir, "feedfeedfeedfeed"), 0o700),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	var log bytes.Buffer
	all, err := Memberships(dir, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, m := range all {
		got[m.Cluster] = fmt.Sprint(m.Err)
	}
	want := map[string]string{good: "<nil>", data: "of the data node",
		"0123456789abcdef": "for another cluster, " + other, damaged: "identity"}
	for cluster, why := range want {
		if !strings.Contains(got[cluster], why) {
			t.Errorf("%s: %q, want %q", cluster, got[cluster], why)
		}
	}
	if len(got) != len(want) || strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), copied) {
		t.Errorf("%v\n%s", got, &log)
	}
}
