package hostcache

import (
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"kineshim/internal/netio/mss"
	"kineshim/testkit/testenv"
)

func TestDial_OnlyVotersLimitTheSegmentSize(t *testing.T) {
	c := Open(t.TempDir(), slog.New(slog.DiscardHandler))
	defer c.Close()

	drain := func(conn net.Conn, err error) {
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		_, _ = io.Copy(io.Discard, conn) // until the server closes it
	}

	voter := testenv.SegmentSizeTo(t, func(address string) { drain(c.DialTimeout(address, time.Minute)) })
	other := testenv.SegmentSizeTo(t, func(address string) { drain(c.DialContext(t.Context(), address)) })
	if voter > mss.Small || other <= mss.Small {
		t.Errorf("segments of %d bytes for a voter and %d for others; want only the first within %d",
			voter, other, mss.Small)
	}
}
