package raftwitness

import (
	"sync"

	"kineshim/internal/record"
	"kineshim/raftwitness/transport"
)

// AlarmAnswer is what another member has answered about alarms.
type AlarmAnswer struct {
	record.Member
	// Answered: the member responded. Answer is JSON, and empty from older versions.
	Answered bool
	Answer   []byte
	// Report is its health report, if that was asked for; nil from older versions.
	Report []byte
}

// AskAlarms asks all other members, concurrently, and returns within about two seconds.
func (n *Node) AskAlarms(withReports bool) []AlarmAnswer {
	var all []AlarmAnswer
	for _, m := range n.OtherVoters() {
		all = append(all, AlarmAnswer{Member: m})
	}
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() { all[i].ask(n, withReports) })
	}
	wg.Wait()
	return all
}

func (a *AlarmAnswer) ask(n *Node, withReport bool) {
	address, ok := n.addressOf(a.Member)
	if !ok {
		return
	}
	r, err := n.question(survivorTimeout, address, a.ServerID, transport.AskAlarms{Report: withReport})
	if err == nil && r.Server == a.ServerID && r.Error == "" {
		a.Answered, a.Answer, a.Report = true, r.Alarms, r.Report
	}
}

// reportFor withholds the report from a replaced member, whose certificate may still be valid.
func (n *Node) reportFor(caller string) []byte {
	if _, votes := n.voterOf(caller); !votes || n.cfg.Report == nil {
		return nil
	}
	return n.cfg.Report()
}
