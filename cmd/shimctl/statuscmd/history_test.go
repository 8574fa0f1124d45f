package statuscmd

import (
	"strings"
	"testing"
	"time"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
)

func TestHistory(t *testing.T) {
	c := &FakeNode{OnStatus: Always(Paired()), Events: []*proto.HistoryEvent{
		event(1_760_000_000, 1, "init", "a", "kineshim init"),
		event(1_760_000_060, 1, "pair", "b", "b holds everything"),
		event(1_760_003_600, 2, "promote", "b", "a is silent"),
	}}
	s := []string{Serve(t, c)}
	at := time.Unix(1_760_003_600, 0).Format(time.DateTime)
	shimctl.Invoke(t, s, "", "history").Expect(t, exitcode.OK, "TIME", "1      init     a     kineshim init\n",
		at+".000  2      promote  b     a is silent\n")
	r := shimctl.Invoke(t, s, "", "history", "-n", "1")
	r.Expect(t, exitcode.OK, "a is silent")
	if strings.Contains(r.Stdout, "kineshim init") {
		t.Error("-n 1 shows more than the last event")
	}
	shimctl.Invoke(t, s, "", "history", "-o", "json").Expect(t, exitcode.OK, `"atUnixMilli": "1760003600000",`,
		`"kind": "promote",`)
	shimctl.Invoke(t, []string{Serve(t, &FakeNode{OnStatus: Always(Paired())})}, "", "history").Expect(t, exitcode.OK,
		"No events yet.")
}

func event(sec int64, epoch uint64, kind, node, why string) *proto.HistoryEvent {
	return &proto.HistoryEvent{AtUnixMilli: sec * 1000, Epoch: epoch, Kind: kind, Node: node, Why: why}
}
