package transport

import (
	"context"
	"net"
	"testing"

	"kineshim/internal/netio/mss"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

func TestDepart_AsksForSmallSegments(t *testing.T) {
	got := testenv.SegmentSizeTo(t, func(address string) {
		id := votertest.Identities(votertest.Promise, map[string]string{"a": address, "b": address, "w": address})["a"]
		witness, _ := id.PeerByName("w")
		_ = Depart(t.Context(), nil, id, witness, 1) // no voter answers
	})
	if got > mss.Small {
		t.Errorf("segments of %d bytes; want %d at most", got, mss.Small)
	}
}

func TestListen_OnlyWitnessAsksForSmallSegments(t *testing.T) {
	sizeTo := func(listen func(context.Context, string) (net.Listener, error)) int {
		ln, err := listen(t.Context(), "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()

		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		return testenv.SegmentSize(t, c)
	}

	if witness, server := sizeTo(ListenAsWitness), sizeTo(Listen); witness > mss.Small || server <= mss.Small {
		t.Errorf("segments of %d bytes to a witness and %d to a server; want only the first within %d",
			witness, server, mss.Small)
	}
}
