package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// withMember returns a function that gives the witness's file one entry under members.
func (h *host) withMember() func(name string) {
	text, err := os.ReadFile(h.settings)
	must(h.t, err)
	return func(name string) {
		edited := fmt.Appendf(nil, "%smembers: {%q: {raft: '127.0.0.1:1'}}\n", text, name)
		must(h.t, os.WriteFile(h.settings, edited, 0o600))
	}
}

func TestCheck_ReportsUnknownMembers(t *testing.T) {
	t.Setenv("INVOCATION_ID", "")
	h := newHost(t)
	setMember := h.withMember()

	setMember("elsewhere")
	h.run(0, "is valid", "--check") // nothing is known before the first join

	for _, site := range []string{"first", "second"} {
		file := filepath.Join(h.dir, site)
		enrolled(t, file, 2)
		h.run(0, "joined", "join", "--site", site, file)
	}

	for _, name := range []string{"a", "b", "w"} {
		setMember(name)
		h.run(0, "is valid", "--check")

		for _, typo := range []string{name + name, name + "1", "node-" + name, name + ".example"} {
			setMember(typo)
			h.run(1, fmt.Sprintf("no member is named %q: use one of a, b, w,", typo), "--check")
		}
	}
}

func TestServe_OnlyWarnsOfUnknownMembers(t *testing.T) {
	h := newHost(t)
	h.join("shop")
	h.withMember()("nod1")

	h.serve()
	h.run(0, `no member is named "nod1"`, "reload")
	if !strings.Contains(h.logged(), "members.nod1") {
		t.Error("the log doesn't name the entry")
	}
}
