package raftwitness

import (
	"fmt"
	"sync"

	"kineshim/internal/record"
	"kineshim/raftwitness/transport"
)

// AlarmAnswer is what another member has answered about alarms.
type AlarmAnswer struct {
	record.Member
	// Answered: the member responded. Answer is JSON.
	Answered bool
	Answer   []byte
	// Report is its health report, if that was asked for; nil if it has none for this member.
	Report []byte
}

// AskAlarms asks all other members, concurrently, and returns within about two seconds. Unless
// known is nil, it asks for their reports too, and known returns the argument of their Config.Report.
func (sc *SideChannel) AskAlarms(known func(record.Member) string) []AlarmAnswer {
	var all []AlarmAnswer
	for _, m := range sc.voter.OtherVoters() {
		all = append(all, AlarmAnswer{Member: m})
	}

	var wg sync.WaitGroup
	for i := range all {
		var query transport.AskAlarms
		if known != nil {
			query = transport.AskAlarms{Report: true, Known: known(all[i].Member)}
		}
		wg.Go(func() { sc.ask(&all[i], query) })
	}
	wg.Wait()
	return all
}

// FetchJournal returns the result of another member's Config.Journal.
func (sc *SideChannel) FetchJournal(m record.Member) ([]byte, error) {
	a := AlarmAnswer{Member: m}
	sc.ask(&a, transport.AskAlarms{Journal: true})
	if a.Report == nil {
		return nil, fmt.Errorf("%s sent no journal", m.Name)
	}
	return a.Report, nil
}

// ask fills in the answer of a's member.
func (sc *SideChannel) ask(a *AlarmAnswer, query transport.AskAlarms) {
	address, ok := sc.voter.addressOf(a.Member)
	if !ok {
		return
	}
	r, err := sc.question(survivorTimeout, address, a.ServerID, query)
	if r.Server != a.ServerID { // a follower may make no other calls that would find the right address
		sc.voter.tryNext(a.Member, address)
	}
	if err == nil && r.Server == a.ServerID && r.Error == "" {
		a.Answered, a.Answer, a.Report = true, r.Alarms, r.Report
	}
}

// reportFor withholds the report from a replaced member, whose certificate may still be valid.
func (sc *SideChannel) reportFor(caller string, query transport.AskAlarms) []byte {
	_, votes := sc.voter.voterOf(caller)
	switch {
	case !votes:
	case query.Journal && sc.journal != nil:
		return sc.journal()
	case !query.Journal && sc.report != nil:
		return sc.report(query.Known)
	}
	return nil
}
