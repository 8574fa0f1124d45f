package main

import (
	"strings"
	"testing"
	"time"

	"kineshim/proto"
)

func TestHistory(t *testing.T) {
	c := &control{status: always(paired()), events: []*proto.HistoryEvent{
		event(1_760_000_000, 1, "init", "a", "kineshim init"),
		event(1_760_000_060, 1, "pair", "b", "b holds everything"),
		event(1_760_003_600, 2, "promote", "b", "a is silent"),
	}}
	s := []string{serve(t, c)}
	at := time.Unix(1_760_003_600, 0).Format(time.DateTime)
	invoke(t, s, "", "history").expect(t, exitFine, "TIME", "1      init     a     kineshim init\n",
		at+".000  2      promote  b     a is silent\n")
	r := invoke(t, s, "", "history", "-n", "1")
	r.expect(t, exitFine, "a is silent")
	if strings.Contains(r.stdout, "kineshim init") {
		t.Error("-n 1 shows more than the last event")
	}
	invoke(t, s, "", "history", "-o", "json").expect(t, exitFine, `"atUnixMilli": "1760003600000",`, `"kind": "promote",`)
	invoke(t, []string{serve(t, &control{status: always(paired())})}, "", "history").expect(t, exitFine, "No events yet.")
}

func event(sec int64, epoch uint64, kind, node, why string) *proto.HistoryEvent {
	return &proto.HistoryEvent{AtUnixMilli: sec * 1000, Epoch: epoch, Kind: kind, Node: node, Why: why}
}
