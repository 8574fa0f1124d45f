package pgpage

import (
	"math/rand/v2"
	"testing"
)

// One in 65,535 random pages has a valid checksum, and must not crash the daemon. Package scrub's tests
// have real pages.
func TestPage_RandomBytesCauseNoPanic(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	for range 100 {
		var p Page
		random.Read(p[:])
		p.Links()
		for range p.Entries() {
		}
		for item := range p.Items() + 2 {
			p.Indexable(item)
			p.Undeleted(item)
			for range p.Versions(item) {
			}
		}
	}
}
