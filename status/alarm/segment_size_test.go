package alarm

import (
	"net/http"
	"testing"

	"kineshim/internal/config"
	"kineshim/internal/netio/mss"
	"kineshim/testkit/testenv"
)

func TestChannels_AskForSmallSegments(t *testing.T) {
	// Both fail, because the server closes the connection.
	for name, send := range map[string]func(address string){
		"webhook": func(address string) {
			_, _ = webhook{}.do(t.Context(), request{method: http.MethodGet, url: "http://" + address})
		},
		"mail": func(address string) {
			_ = newMailer(config.AlarmMail{Server: address}, "").deliver(t.Context(), nil, "")
		},
	} {
		if got := testenv.SegmentSizeTo(t, send); got > mss.Small {
			t.Errorf("%s: segments of %d bytes; want %d at most", name, got, mss.Small)
		}
	}
}
