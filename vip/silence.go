package vip

import (
	"fmt"
	"slices"
	"time"
)

// silentProbes is how many of a standby's probes, one per idleEvery, must go unanswered before that
// is reported. A lossy link almost never drops so many.
const silentProbes = 10

// silence counts the probes that the other data node hasn't answered, although it reports that it
// holds the address. The fault may be on either node, or between them, so it is only reported.
type silence struct {
	missed       int
	lastAnswered bool
	// answeredAt is when the other data node last sent a claim that may answer a probe.
	answeredAt time.Time
}

// note takes the result of a probe. It takes two answers in a row to end a silence, because the
// holder's periodic announcement looks like one.
func (s *silence) note(answered bool) {
	switch {
	case !answered:
		s.missed++
	case s.lastAnswered:
		s.missed = 0
	}
	s.lastAnswered = answered
}

func (s *silence) lasts() bool { return s.missed >= silentProbes }

// judgeLastProbe runs on a standby, before the next probe.
func (k *keeper) judgeLastProbe() {
	if !k.expectsAnswer() {
		k.silence = silence{}
		return
	}
	k.silence.note(!k.silence.answeredAt.Before(k.askedAt))
}

// expectsAnswer reports whether a working network would have answered the last probe.
func (k *keeper) expectsAnswer() bool {
	asked := k.up && !k.place.NoARP && !k.askedAt.IsZero()
	// A network that needs a hook, such as a cloud's, may not pass ARP at all.
	hooked := len(k.vip.Hook) > 0
	// With ipvlan, the other node's answers look like this node's own frames.
	sameMAC := slices.Contains(k.peerMACs(), k.place.MAC.String())

	return asked && !hooked && !sameMAC && k.inTouch() && k.peerAnswers()
}

func (k *keeper) unanswered() string {
	return fmt.Sprintf("the primary holds the address, but doesn't answer this server's probes for it on %s",
		k.place.Interface)
}
