package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
)

// enrolled writes the enrolment of a member of a new cluster, of which 2 is the witness, and
// returns the cluster's ID.
func enrolled(t *testing.T, path string, which int) string {
	t.Helper()
	ids := member.Found("a", time.Second, []member.Peer{
		{Name: "a", Role: record.Data, Raft: "a.example:2384"},
		{Name: "b", Role: record.Data, Raft: "b.example:2384"},
		{Name: "w", Role: record.Witness, Raft: "w.example:2384"},
	})
	authority, err := pki.NewAuthority(ids[2].ClusterID, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	e, err := ids[which].Enrolment(authority, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(e)
	if err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return ids[which].ClusterID
}

func TestJoin_RejectsDataNodeFile(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "b.json")
	enrolled(t, file, 1)
	var out bytes.Buffer
	data := filepath.Join(dir, "data")
	if code := run(context.Background(), []string{"join", "--config", filepath.Join(dir, "w.yaml"), "--data-dir",
		data, file}, strings.NewReader(""), &out, &out); code != 1 ||
		!strings.Contains(out.String(), `for the data node "b". On its machine: kineshim join`) {
		t.Errorf("exit %d: %s", code, &out)
	}
	if _, err := os.Stat(data); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s: %v", data, err)
	}
}

func TestDryRun_IsNeverIgnored(t *testing.T) {
	for _, args := range [][]string{{"join", "--dry-run", "w.json"}, {"join", "w.json", "--dry-run"},
		{"--config", "w.yaml", "--dry-run"}} {
		var out bytes.Buffer
		if code := run(context.Background(), args, strings.NewReader(""), &out, &out); code != 2 ||
			!strings.Contains(out.String(), "--dry-run") {
			t.Errorf("%q: exit %d: %s", args, code, &out)
		}
	}
}

func TestJoin_FileIsRepeatableAndRemovesTokenState(t *testing.T) {
	dir := t.TempDir()
	file, config := filepath.Join(dir, "w.json"), filepath.Join(dir, "etc", "raftwitness.yaml")
	cluster := enrolled(t, file, 2)
	home := filepath.Join(dir, "data", cluster)
	visit := filepath.Join(home, "joining.json") // from a failed attempt with a token
	if err := os.MkdirAll(home, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(visit, []byte("{}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		var out bytes.Buffer
		if code := run(context.Background(), []string{"join", "--config", config, "--data-dir",
			filepath.Join(dir, "data"), file}, strings.NewReader(""), &out, &out); code != 0 {
			t.Fatalf("exit %d: %s", code, &out)
		}
		if id, err := member.LoadIdentity(home); err != nil || id.Name != "w" ||
			!strings.Contains(out.String(), id.ServerID) {
			t.Errorf("%+v, %v; said %s", id, err, &out)
		}
		if _, err := os.Stat(visit); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %v", visit, err)
		}
	}
}
