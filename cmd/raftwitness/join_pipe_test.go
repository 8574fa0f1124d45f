package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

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
