package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
	"kineshim/testkit/testenv"
)

// pipeInto returns a function that pipes an enrollment of one cluster's nth witness into join.
func pipeInto(h *host) func(n uint64, dialed string, flags ...string) (code int, output string) {
	id := member.Found("a", time.Second, []member.Peer{
		{Name: "a", Role: record.Data, Raft: "127.0.0.2:2384"},
		{Name: "b", Role: record.Data, Raft: "127.0.0.3:2384"},
		{Name: "w", Role: record.Witness},
	})[2]
	authority, err := pki.NewAuthority(id.ClusterID, time.Now())
	must(h.t, err)

	return func(n uint64, dialed string, flags ...string) (int, string) {
		id.ServerID, id.Incarnation = fmt.Sprint("w-", n), n
		id.Peers[2].ServerID, id.Peers[2].Raft = id.ServerID, dialed
		e, err := id.Enrolment(authority, time.Hour)
		must(h.t, err)
		text, err := json.Marshal(e)
		must(h.t, err)

		var out strings.Builder
		args := append([]string{"join", "-", "--config", h.settings}, flags...)
		return run(h.t.Context(), args, bytes.NewReader(text), &out, &out), out.String()
	}
}

func TestJoin_MovesOnlyItsOwnPort(t *testing.T) {
	for name, wantCode := range map[string]int{
		"only site": 0, "shared": 0, "forwarded": 0, "--listen": 0, "--check": 0, "in use": 1, "outdated": 1,
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			pipe := pipeInto(h)
			want, err := os.ReadFile(h.settings)
			must(t, err)

			from, to, next := h.listen, testenv.Address(t), uint64(3)
			var flags []string
			switch name {
			case "only site":
				want = bytes.Replace(want, []byte(from), []byte(to), 1)
			case "shared":
				h.join("shop")
			case "forwarded":
				from = testenv.Address(t)
			case "--listen":
				flags = []string{name, from}
			case "--check":
				flags = []string{name}
			case "in use":
				ln, err := net.Listen("tcp", to)
				must(t, err)
				defer ln.Close()
			case "outdated":
				next = 1
			}

			if code, out := pipe(2, from); code != 0 {
				t.Fatalf("the first join: exit %d: %s", code, out)
			}
			code, out := pipe(next, to, flags...)
			got, err := os.ReadFile(h.settings)
			must(t, err)
			if code != wantCode || !bytes.Equal(got, want) {
				t.Errorf("exit %d, file:\n%s\nwant exit %d, file:\n%s\noutput: %s", code, got, wantCode, want, out)
			}
		})
	}
}
