package votertest

import (
	"sync"
	"time"
	_ "unsafe" // for go:linkname

	_ "github.com/hashicorp/yamux" // initializes the pool
)

// yamux keeps the timers of its write timeout in a global pool, but Go aborts if a timer leaves the
// synctest bubble that created it. So tests create those timers outside all bubbles. They never fire
// within one, where no write blocks.
//
//go:linkname yamuxTimers github.com/hashicorp/yamux.timerPool
var yamuxTimers *sync.Pool

func init() {
	timers := make(chan *time.Timer)
	go func() { // exits with the process
		for {
			timer := time.NewTimer(time.Hour)
			timer.Stop()
			timers <- timer
		}
	}()
	yamuxTimers.New = func() any { return <-timers }
}
