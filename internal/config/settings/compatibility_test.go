package settings

import (
	"strings"
	"testing"
)

func TestChange_NewFormsNeedBothServers(t *testing.T) {
	s := newSite(t)
	a, b := s.members["a"], s.members["b"]
	a.NewestForm = func(Snapshot) Form { return Form{"extensions", Format050} }
	refused := func(want string) {
		t.Helper()
		if _, _, err := s.try("a", applications, "1"); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want %q", err, want)
		}
	}
	b.down = true
	refused("b is unreachable")
	b.down = false
	b.answer = []byte("{}")
	refused("b doesn't support extensions")
	b.answer = nil
	s.set("a", alarms, "1")
	b.down = true
	s.set("a", applications, "1") // it was seen with the new version
	s.start("a", a.dir)
	s.members["a"].NewestForm = a.NewestForm
	s.set("a", applications, "2") // the stored settings need that already

	for request, want := range map[string]bool{`{}`: false, `{"format": 1}`: true} {
		if reply := a.Answer(b.dir, []byte(request)); strings.Contains(string(reply), "shop") != want {
			t.Errorf("%s: %s", request, reply)
		}
	}
}

func TestChange_RestoresNewFormsWithoutTheOtherServer(t *testing.T) {
	s := newSite(t)
	s.members["a"].NewestForm = func(Snapshot) Form { return Form{"extensions", Format050} }
	s.members["b"].down = true
	change := Change{YAML: []byte(applications), Files: map[string][]byte{"/pw": []byte("old")}, Restored: true}
	if _, _, err := s.members["a"].Change(t.Context(), change); err != nil {
		t.Fatal(err)
	}
	s.expect("a", "old")
}

func TestChange_OlderFormDoesNotVouchForNewerOne(t *testing.T) {
	s := newSite(t)
	newestForm := func(in Snapshot) Form {
		if strings.Contains(in.Text(), "allow_bulk_load") {
			return Form{"allow_bulk_load", Format080}
		}
		return Form{"extensions", Format050}
	}
	newer := strings.Replace(applications, "name: shop", "name: shop, allow_bulk_load: true", 1)
	s.members["a"].NewestForm = newestForm
	b := s.members["b"]
	refused := func(want string) {
		t.Helper()
		if _, _, err := s.try("a", newer, "1"); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want %q", err, want)
		}
	}

	b.answer = []byte(`{"format": 1}`)
	s.set("a", applications, "1")
	refused("b doesn't support allow_bulk_load")
	b.down = true
	refused("b is unreachable")

	b.down, b.answer = false, nil
	s.set("a", newer, "1")
	for request, want := range map[string]bool{`{"format": 1}`: false, `{"format": 2}`: true} {
		if reply := s.members["a"].Answer(b.dir, []byte(request)); strings.Contains(string(reply), "shop") != want {
			t.Errorf("%s: %s", request, reply)
		}
	}
}
