package transport

import (
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/votertest"

	"github.com/hashicorp/raft"
)

// trustingVerifier admits every call, and records the servers whose replies it is given.
type trustingVerifier struct{ answered []string }

func (*trustingVerifier) Claim(string) incarnation.Claim { return incarnation.Claim{} }
func (*trustingVerifier) Admit(Call) error               { return nil }
func (*trustingVerifier) MayCall() error                 { return nil }
func (*trustingVerifier) Refused(string, Reply)          {}
func (v *trustingVerifier) Answered(server string, _ Reply) error {
	v.answered = append(v.answered, server)
	return nil
}

// If the old voter's log were recorded for its successor, the successor would be refused as wiped.
func TestCall_DoesNotAttributeReplyOfReplacedVoterToItsSuccessor(t *testing.T) {
	l := listen(t, "a")
	address := l.Addr().String()
	ids := votertest.Identities(votertest.Promise, map[string]string{"a": address, "b": "127.0.0.1:1", "w": "127.0.0.1:1"})
	testGroup(t, ids["a"], l, func(c *Config) { c.Verifier = &trustingVerifier{} })
	v := &trustingVerifier{}
	witness := NewGroup(Config{Identity: ids["w"], Dial: DialTCP, Verifier: v})

	old := ids["a"].ServerID
	for _, server := range []string{"a-00000000", old} {
		if _, err := witness.Call(Direct, server, address, time.Second, Ask{}); err != nil {
			t.Fatal(err)
		}
	}
	if want := []string{old}; !slices.Equal(v.answered, want) {
		t.Errorf("replies were attributed to %v, want %v", v.answered, want)
	}
}

func TestClose_ClosesTheConnectionsThatRaftKeepsInItsPool(t *testing.T) {
	l := listen(t, "a")
	ids := votertest.Identities(votertest.Promise,
		map[string]string{"a": l.Addr().String(), "b": "127.0.0.1:1", "w": "127.0.0.1:1"})
	testGroup(t, ids["a"], l, nil)
	b := testGroup(t, ids["b"], listen(t, "b"), nil)
	a := raft.ServerAddress(ids["a"].ServerID)
	pooled, err := b.Dial(a, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	b.Close()
	if _, err := pooled.Write([]byte{0}); !errors.Is(err, net.ErrClosed) {
		t.Errorf("write after Close: %v", err)
	}
	if _, err := b.Dial(a, time.Minute); !errors.Is(err, net.ErrClosed) {
		t.Errorf("dial after Close: %v", err)
	}
}
