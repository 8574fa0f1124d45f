// Package optional keeps a part that the datastore doesn't need from crashing the daemon again and
// again. Panics aren't recovered, because they may leave locks held or shared state half changed.
// Instead, each start reads the last crash's trace (trace.go), and decides which parts to leave out
// (history.go). The running daemon retries them when that is safest (retry.go).
//
// A crash belongs to the part whose pprof label its goroutine has. Goroutines inherit the label of
// the one that starts them, except for those of time.AfterFunc. A panic runs deferred calls first, so
// a part must not defer a wait for goroutines that it hasn't canceled.
package optional
