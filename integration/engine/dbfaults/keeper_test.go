package dbfaults

import (
	"sync"
	"sync/atomic"
	"time"
)

// keeper restarts the engine whenever it fails, as the failover agent does.
type keeper struct {
	r        *rig
	stopping chan struct{}
	ended    sync.WaitGroup
	serving  atomic.Bool
	starts   atomic.Int64 // engines started to replace failed ones

	mu       sync.Mutex // guards refusals
	refusals []error    // errors from starting engines
}

// keep runs a keeper until stop, or the test's end.
func (r *rig) keep() *keeper {
	k := &keeper{r: r, stopping: make(chan struct{})}
	k.serving.Store(true)
	k.ended.Go(k.run)
	r.t.Cleanup(k.stop)
	return k
}

func (k *keeper) run() {
	for {
		failed := k.r.host.EngineFailed()
		if failed == nil { // the last start was refused
			failed = closed
		}
		select {
		case <-k.stopping:
			return
		case <-failed:
		}
		k.serving.Store(false)
		if err := k.r.host.RestartEngine(); err != nil {
			k.mu.Lock()
			k.refusals = append(k.refusals, err)
			k.mu.Unlock()
			select {
			case <-k.stopping:
				return
			case <-time.After(10 * retryPause):
			}
			continue
		}
		k.starts.Add(1)
		k.serving.Store(true)
	}
}

var closed = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// stop stops the keeper. It may be called again.
func (k *keeper) stop() {
	k.mu.Lock()
	select {
	case <-k.stopping:
	default:
		close(k.stopping)
	}
	k.mu.Unlock()
	k.ended.Wait()
}

// takeRefusals returns why engines failed to start since the last call.
func (k *keeper) takeRefusals() []error {
	k.mu.Lock()
	defer k.mu.Unlock()
	refusals := k.refusals
	k.refusals = nil
	return refusals
}

// wait waits until the engine serves.
func (k *keeper) wait() {
	for deadline := time.Now().Add(recoverTimeout); !k.serving.Load(); time.Sleep(retryPause) {
		if time.Now().After(deadline) {
			k.r.t.Errorf("no engine has started within %v: %v", recoverTimeout, k.takeRefusals())
			return
		}
	}
}

// tally counts the outcomes of calls. It is safe for concurrent use.
type tally struct {
	tries, answered, refused atomic.Int64
	// newest is when the latest of all answered calls began, in Unix nanoseconds.
	newest atomic.Int64
}

// began records when an answered call began.
func (c *tally) began(at time.Time) {
	for old := c.newest.Load(); at.UnixNano() > old; old = c.newest.Load() {
		if c.newest.CompareAndSwap(old, at.UnixNano()) {
			return
		}
	}
}

// add counts a call. It returns false if the call was refused. An unacceptable refusal fails the
// test.
func (c *tally) add(t tester, what string, err error) bool {
	t.Helper()
	c.tries.Add(1)
	if err == nil {
		c.answered.Add(1)
		return true
	}
	if refused(t, what, err) {
		c.refused.Add(1)
	}
	return false
}
