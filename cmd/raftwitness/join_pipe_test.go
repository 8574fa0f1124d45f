package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/raftwitness/member"
	"kineshim/testkit/testenv"
)

func TestJoin_BrokenPipeChangesNothing(t *testing.T) {
	file, dir, listen := filepath.Join(t.TempDir(), "w.json"), t.TempDir(), testenv.Address(t)
	cluster := enrolled(t, file, 2)
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	join := func(input string, flags ...string) (int, string) {
		var out strings.Builder
		args := append([]string{"join", "-", "--config", dir + "/w.yaml", "--data-dir", dir + "/data"}, flags...)
		return run(t.Context(), args, strings.NewReader(input), &out, &out), out.String()
	}

	broken := []string{"\n", "{}", "null", "w is now w-2.\n" + string(whole), string(whole[:len(whole)-1])}
	for cut := 0; cut < len(whole); cut += 13 {
		broken = append(broken, string(whole[:cut]))
	}
	for _, input := range broken {
		code, out := join(input)
		left, _ := os.ReadDir(dir)
		if code != 1 || !strings.Contains(out, "the whole pipe") || len(left) > 0 {
			t.Fatalf("with %d bytes: exit %d, files %v: %s", len(input), code, left, out)
		}
	}

	if code, out := join(string(whole), "--listen", listen); code != 0 || !strings.Contains(out, cluster) {
		t.Fatalf("exit %d: %s", code, out)
	}
	if code, out := join(string(whole)); code != 0 || !strings.Contains(out, "will connect to w.example:2384, but") {
		t.Errorf("want a warning about the port; exit %d: %s", code, out)
	}
}

func TestJoin_DamagedIdentityIsFoundBeforeWriting(t *testing.T) {
	h := newHost(t)
	s := h.join("shop")
	identity := h.damageIdentity(s.ID)
	certificates := member.CertificatesDir(filepath.Dir(identity))
	must(t, os.RemoveAll(certificates))

	h.run(1, "move the file aside", "join", s.Enrolment)
	if _, err := os.Stat(certificates); err == nil {
		t.Error("the refused join has written certificates")
	}

	must(t, os.Rename(identity, identity+".damaged"))
	h.run(0, "joined", "join", s.Enrolment)
	h.serve()
}

func TestJoin_AcceptsTheNameOfTheExistingIdentity(t *testing.T) {
	h := newHost(t)
	known, other := filepath.Join(h.dir, "known.json"), filepath.Join(h.dir, "other.json")
	enrolled(t, known, 2)
	enrolled(t, other, 2)
	h.run(0, "joined", "join", known)

	text, err := os.ReadFile(h.settings)
	must(t, err)
	must(t, os.WriteFile(h.settings, []byte(strings.Replace(string(text), "node: w", "node: hq", 1)), 0o600))
	h.run(0, "joined", "join", known)
	h.run(1, `this witness is "hq"`, "join", other)
}
