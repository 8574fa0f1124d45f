package render

import (
	"fmt"

	"kineshim/internal/bytesize"
	"kineshim/proto"
)

// Step returns the current step of a long operation, and how far it is.
func Step(p *proto.Progress) string {
	if p.GetTotalBytes() == 0 {
		return p.GetStep()
	}
	return fmt.Sprintf("%s: %s, %d %%", p.GetStep(), bytesize.Format(p.GetDoneBytes()),
		100*p.GetDoneBytes()/p.GetTotalBytes())
}
