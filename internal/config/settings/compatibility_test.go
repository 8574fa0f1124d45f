package settings

import (
	"strings"
	"testing"
)

func TestChange_NewFormsNeedBothServers(t *testing.T) {
	s := newSite(t)
	a, b := s.members["a"], s.members["b"]
	a.NewForm = func(Snapshot) string { return "allow_bulk_load" }
	refused := func(want string) {
		t.Helper()
		if _, _, err := s.try("a", applications, "1"); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want %q", err, want)
		}
	}
	b.down = true
	refused("b is unreachable")
	b.down = false
	b.answer = []byte(`{"format": 1}`)
	refused("b doesn't support allow_bulk_load")
	b.answer = nil
	s.set("a", alarms, "1")
	b.down = true
	s.set("a", applications, "1") // it was seen with the new version
	s.start("a", a.dir)
	s.members["a"].NewForm = a.NewForm
	s.set("a", applications, "2") // the stored settings need that already

	for request, want := range map[string]bool{`{"format": 1}`: false, `{"format": 2}`: true} {
		if reply := a.Answer(b.dir, []byte(request)); strings.Contains(string(reply), "shop") != want {
			t.Errorf("%s: %s", request, reply)
		}
	}
}

func TestChange_RestoresNewFormsWithoutTheOtherServer(t *testing.T) {
	s := newSite(t)
	s.members["a"].NewForm = func(Snapshot) string { return "allow_bulk_load" }
	s.members["b"].down = true
	change := Change{YAML: []byte(applications), Files: map[string][]byte{"/pw": []byte("old")}, Restored: true}
	if _, _, err := s.members["a"].Change(t.Context(), change); err != nil {
		t.Fatal(err)
	}
	s.expect("a", "old")
}
