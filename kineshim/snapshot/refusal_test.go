package snapshot

import "testing"

// shimctl and the daemon may be of different releases.
func TestPhraseWouldBeLost_IsTheReleasedText(t *testing.T) {
	if want := "which would be lost"; PhraseWouldBeLost != want {
		t.Errorf("PhraseWouldBeLost = %q, want %q", PhraseWouldBeLost, want)
	}
}
