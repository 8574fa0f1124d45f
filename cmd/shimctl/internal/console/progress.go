package console

import (
	"fmt"
	"io"
	"sync"
	"time"

	"kineshim/internal/bytesize"
	"kineshim/internal/cli/termsafe"
)

// progressEvery is the interval between updates.
const progressEvery = 100 * time.Millisecond

// NewProgress returns a progress line that begins with what. Call Clear.
func (c *Console) NewProgress(what string) *Progress {
	p := &Progress{what: what}
	if termsafe.IsTerminal(c.Stderr) {
		p.to = termsafe.Raw(c.Stderr)
	}
	return p
}

// Progress shows a progress line on a terminal.
type Progress struct {
	to   io.Writer // nil: not a terminal
	what string
	last time.Time
}

// Bytes shows the number of transferred bytes, out of the expected total.
func (p *Progress) Bytes(done, of int64) {
	if p.to == nil || time.Since(p.last) < progressEvery {
		return
	}
	p.last = time.Now()
	fmt.Fprintf(p.to, "\r%s: %s, %d %%\x1b[K", p.what, bytesize.Format(done), 100*done/max(of, 1))
}

// BytesSoFar is Bytes for an unknown total.
func (p *Progress) BytesSoFar(done int64) {
	if time.Since(p.last) >= progressEvery {
		p.last = time.Now()
		p.Say(p.what + ": " + bytesize.Format(done))
	}
}

// Visible reports whether the line is shown, which needs a terminal.
func (p *Progress) Visible() bool { return p.to != nil }

// Say shows a message instead.
func (p *Progress) Say(text string) {
	if p.to != nil {
		fmt.Fprintf(p.to, "\r%s\x1b[K", termsafe.Text(text))
	}
}

// Clear clears the line.
func (p *Progress) Clear() {
	if p.to != nil {
		fmt.Fprint(p.to, "\r\x1b[K")
	}
}

// Keys shows the number of keys read so far, out of the total.
func (p *Progress) Keys(done, of int64) {
	if p.to == nil || time.Since(p.last) < progressEvery {
		return
	}
	p.last = time.Now()
	fmt.Fprintf(p.to, "\r%s: %d keys, %d %%\x1b[K", p.what, done, 100*done/max(of, 1))
}

// Elapsed shows the time that a step of unknown length has taken, until stop is called.
func (p *Progress) Elapsed() (stop func()) {
	began, done := time.Now(), make(chan struct{})
	var shown sync.WaitGroup
	shown.Go(func() {
		for {
			p.Say(fmt.Sprintf("%s: %d s", p.what, int(time.Since(began).Seconds())))
			select {
			case <-done:
				return
			case <-time.After(time.Second):
			}
		}
	})
	return func() {
		close(done)
		shown.Wait()
		p.Clear()
	}
}
