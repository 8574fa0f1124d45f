package main

import (
	"fmt"
	"io"
	"sync"
	"time"

	"kineshim/internal/cli/termsafe"
)

// progressEvery is the interval between updates.
const progressEvery = 100 * time.Millisecond

func (a *app) newProgress(what string) *progress {
	p := &progress{what: what}
	if termsafe.IsTerminal(a.stderr) {
		p.to = termsafe.Raw(a.stderr)
	}
	return p
}

// progress shows a progress line on a terminal.
type progress struct {
	to   io.Writer // nil: not a terminal
	what string
	last time.Time
}

// at shows the number of transferred bytes, out of the expected total.
func (p *progress) at(done, of int64) {
	if p.to == nil || time.Since(p.last) < progressEvery {
		return
	}
	p.last = time.Now()
	fmt.Fprintf(p.to, "\r%s: %s, %d %%\x1b[K", p.what, showBytes(uint64(done)), 100*done/max(of, 1))
}

// say shows a message instead.
func (p *progress) say(text string) {
	if p.to != nil {
		fmt.Fprintf(p.to, "\r%s\x1b[K", termsafe.Text(text))
	}
}

// end clears the line.
func (p *progress) end() {
	if p.to != nil {
		fmt.Fprint(p.to, "\r\x1b[K")
	}
}

// count shows the number of keys read so far, out of the total.
func (p *progress) count(done, of int64) {
	if p.to == nil || time.Since(p.last) < progressEvery {
		return
	}
	p.last = time.Now()
	fmt.Fprintf(p.to, "\r%s: %d keys, %d %%\x1b[K", p.what, done, 100*done/max(of, 1))
}

// elapsed shows the time that a step of unknown length has taken, until stop is called.
func (p *progress) elapsed() (stop func()) {
	began, done := time.Now(), make(chan struct{})
	var shown sync.WaitGroup
	shown.Go(func() {
		for {
			p.say(fmt.Sprintf("%s: %d s", p.what, int(time.Since(began).Seconds())))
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
		p.end()
	}
}
