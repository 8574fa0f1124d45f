package watchcheck

import "sync"

// Life is one run of a node's process.
type Life struct {
	Number int
	// Ending: the process is about to be stopped or killed.
	Ending bool
}

// Lives tracks the runs of the nodes' processes. Code that stops or starts a process announces it
// here, so a stream that closes at any other time is a violation. It is safe for concurrent use.
type Lives struct {
	mu  sync.Mutex // guards now
	now map[string]Life
}

// NewLives returns lives in which each node runs for the first time.
func NewLives() *Lives { return &Lives{now: map[string]Life{}} }

// Of returns the node's current life.
func (l *Lives) Of(node string) Life {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.now[node]
}

// End announces that the node's process is about to be stopped.
func (l *Lives) End(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.now[node] = Life{l.now[node].Number, true}
}

// Begin announces that the node's process has exited and is about to be restarted.
func (l *Lives) Begin(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.now[node] = Life{l.now[node].Number + 1, false}
}
