package deathwatch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"runtime/debug"
	"sync"
	"syscall"
	"time"
)

// Message describes whom a deathwatch notifies, and how.
type Message struct {
	// First is notified first, and Second a moment later, because Second's campaign may need the vote
	// of First.
	First, Second string
	// Notify tells one of them that the watched process has exited, and that it led in no term beyond
	// the given one. ctx limits it.
	Notify func(ctx context.Context, voter string, term uint64) error
	Log    *slog.Logger
}

const (
	// maxAttempts and attemptTimeout apply to each voter. retryDelay gives a restarting voter time to
	// come back.
	maxAttempts    = 3
	attemptTimeout = 300 * time.Millisecond
	retryDelay     = 50 * time.Millisecond
	// headStart limits how long the second notice waits for the first. A data node that campaigns before
	// a distant witness has its notice loses that election, and takes over later than without any notice.
	headStart = 250 * time.Millisecond
	// orphanTimeout limits the wait to become an orphan, which happens right after the pipe is
	// closed.
	orphanTimeout = 500 * time.Millisecond
	// exitTimeout is the hard limit on the process's lifetime after the pipe is closed.
	exitTimeout = 2 * time.Second
	// memoryLimit is for Go's heap, which is almost empty.
	memoryLimit = 8 << 20
)

// Main is the entry point of a deathwatch, which Watch starts with the pipe as its standard input.
// It returns when the voters have been notified or there is nothing to report, at most two seconds
// after the watched process exits. parse builds the message from Config.Orders.
func Main(parse func(orders json.RawMessage) (Message, error)) error {
	// These signals are meant for the watched process and its process group: to stop it, or because
	// its terminal is gone. SIGPIPE comes if the reader of the log is gone.
	signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGPIPE)
	_ = os.WriteFile("/proc/self/comm", []byte("deathwatch"), 0) // for ps and top, which would show "exe"
	debug.SetMemoryLimit(memoryLimit)
	o, err := readOpening(os.Stdin)
	if err != nil {
		return err
	}
	m, err := parse(o.Orders)
	if err != nil {
		return err
	}
	debug.FreeOSMemory() // from here on it only waits
	term, err := watch(os.Stdin)
	if errors.Is(err, errReleased) || err == nil && term == 0 {
		return nil
	}
	if err != nil {
		return err
	}
	over := time.AfterFunc(exitTimeout, func() { os.Exit(1) })
	defer over.Stop()
	if !orphaned(o.Parent) {
		return fmt.Errorf("the pipe of process %d is closed, but the process is alive: not notifying the voters", o.Parent)
	}
	m.Send(term)
	return nil
}

// orphaned waits until this process has another parent. The kernel gives a child a new parent while
// the last thread of the old one exits.
func orphaned(parent int) bool {
	for deadline := time.Now().Add(orphanTimeout); os.Getppid() == parent; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}

// Send notifies both voters, with retries. The caller must have proof that the process has exited.
func (m Message) Send(term uint64) {
	tried := make(chan struct{}) // closed after the first attempt
	var wg sync.WaitGroup
	wg.Go(func() { m.notify(m.First, term, sync.OnceFunc(func() { close(tried) })) })
	head := time.NewTimer(headStart)
	defer head.Stop()
	select {
	case <-tried:
	case <-head.C:
	}
	m.notify(m.Second, term, func() {})
	wg.Wait()
}

func (m Message) notify(voter string, term uint64, tried func()) {
	var err error
	for range maxAttempts {
		ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
		err = m.Notify(ctx, voter, term)
		cancel()
		tried()
		if err == nil {
			m.Log.Info("notified a voter that the process has exited", "whom", voter, "term", term)
			return
		}
		time.Sleep(retryDelay)
	}
	m.Log.Warn("can't notify a voter that the process has exited", "whom", voter, "term", term, "error", err)
}
