package join

import (
	"testing"

	"kineshim/internal/netio/mss"
	"kineshim/testkit/testenv"
)

func TestClient_AsksForSmallSegments(t *testing.T) {
	client := Client{Token: newFounder(t).wit}
	got := testenv.SegmentSizeTo(t, func(address string) {
		client.Token.Addresses = []string{address}
		_, _ = client.dial(t.Context()) // the handshake fails
	})
	if got > mss.Small {
		t.Errorf("segments of %d bytes; want %d at most", got, mss.Small)
	}
}
