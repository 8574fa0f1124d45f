// Package registry stores which incarnations of the voters are known, and whether this voter is
// void.
package registry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"sync"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/fsutil/checkedjson"
	"kineshim/raftwitness/incarnation"
)

const (
	file = "lives.json"
	// WriteDelay batches updates about other voters, so that an election and its commands cost one
	// write. If a crash loses them, a later check is weaker, but never wrong.
	WriteDelay = time.Second
)

// contents is the file format.
type contents struct {
	// Server through Nonce identify this voter and its current run.
	Server string            `json:"server"`
	Log    string            `json:"log"`
	Run    uint64            `json:"life"`
	Nonce  string            `json:"nonce"`
	Void   *incarnation.Void `json:"void,omitempty"`
	// Others has what is known about the other voters, by server.
	Others map[string]incarnation.Known `json:"others"`
	// Statements has the newest statement of each data node, by server.
	Statements map[string]incarnation.Statement `json:"statements,omitempty"`
	// Committed is the last command that was applied here: the log is committed up to it. Files of
	// older versions don't have it.
	Committed uint64 `json:"committed,omitempty"`
}

// Registry is safe for concurrent use.
type Registry struct {
	path string
	log  *slog.Logger
	// OnOutdated, if not nil, is called when the known run of a voter may no longer vote, because it has a
	// successor or a rival. Set it before anything else uses the registry.
	OnOutdated func(server string)
	// dirty has a value while something waits to be written, and urgent if that must not be delayed.
	dirty, urgent chan struct{}

	// file is held while the file is written. Lock it before mu: heartbeats wait for mu, and must
	// not wait for a slow disk.
	file sync.Mutex
	// failing: the last write has failed, which is logged once. file guards it.
	failing bool

	mu sync.Mutex // guards the fields below
	// now is the current state, which may not have been written yet.
	now contents
	// held is the last entry that each server is known to have stored, committed or not.
	held map[string]uint64
}

func (r *Registry) load() error {
	b, err := fsutil.ReadFile(r.path)
	if err == nil {
		err = checkedjson.Unmarshal(b, &r.now)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("read %s: %w", r.path, err)
	}
	if r.now.Others == nil {
		r.now.Others = map[string]incarnation.Known{}
	}
	if r.now.Statements == nil {
		r.now.Statements = map[string]incarnation.Statement{}
	}
	return nil
}

// begin starts a new run. It is on disk when begin returns, before any message is sent.
func (r *Registry) begin() error {
	r.now.Run++
	r.now.Nonce = randomID()
	return r.put(r.now)
}

// put writes the file. r.file is held, but r.mu isn't: a flush may be slow.
func (r *Registry) put(l contents) error {
	b, err := json.Marshal(l)
	if err == nil {
		err = fsutil.WriteDurably(r.path, append(checkedjson.Seal(b), '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", r.path, err)
	}
	return nil
}

// copied returns what to write. r.mu is held.
func (r *Registry) copied() contents {
	l := r.now
	l.Others, l.Statements = maps.Clone(l.Others), maps.Clone(l.Statements)
	return l
}

// Own returns the current incarnation of this voter. Its Index is the last command that was applied
// here.
func (r *Registry) Own() (k incarnation.Known, void bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return incarnation.Known{Log: r.now.Log, Run: r.now.Run, Nonce: r.now.Nonce, Index: r.now.Committed}, r.now.Void != nil
}

// Void returns why this voter is void; nil if it isn't.
func (r *Registry) Void() *incarnation.Void {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.now.Void
}

// SetVoid makes this voter void, permanently, and reports whether it wasn't before. If the write
// fails, the state still applies to this run, and Run keeps retrying.
func (r *Registry) SetVoid(v incarnation.Void) (changed bool, err error) {
	r.file.Lock()
	defer r.file.Unlock()
	r.mu.Lock()
	if r.now.Void != nil {
		r.mu.Unlock()
		return false, nil
	}
	r.now.Void = &v
	l := r.copied()
	r.mu.Unlock()
	if err = r.put(l); err != nil {
		r.soon()
	}
	return true, err
}

// Of returns what is known about the server.
func (r *Registry) Of(server string) incarnation.Known {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.now.Others[server]
}

// StatementOf returns the newest statement of the server; nil if there is none.
func (r *Registry) StatementOf(server string) *incarnation.Statement {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s, ok := r.now.Statements[server]; ok {
		return &s
	}
	return nil
}

// KeepStatement stores the statement if it is the server's newest one.
func (r *Registry) KeepStatement(server string, s *incarnation.Statement) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.keep(server, s)
}

// keep is KeepStatement. r.mu is held.
func (r *Registry) keep(server string, s *incarnation.Statement) {
	if old := r.now.Statements[server]; s != nil && *s != old && s.Follows(old) {
		r.now.Statements[server] = *s
		r.soon()
	}
}

// Accept checks a claim, and records it if it contradicts nothing. A new run is on disk when Accept
// returns "" and nil.
func (r *Registry) Accept(server string, c incarnation.Claim) (b incarnation.Breach, why string, err error) {
	if r.Of(server).IsNew(c) { // other hellos must not wait for the disk
		r.file.Lock()
		defer r.file.Unlock()
	}

	r.mu.Lock()
	old := r.now.Others[server]
	b, why = old.Judge(c)
	k := old.With(c)
	if b == "" {
		r.keep(server, c.Statement)
	}
	if b != "" || !old.IsNew(c) {
		if b == "" && k != old {
			r.now.Others[server] = k
			r.soon()
		}
		r.mu.Unlock()
		return b, why, nil
	}

	l := r.copied()
	l.Others[server] = k
	r.mu.Unlock()
	if err := r.put(l); err != nil {
		return "", "", err
	}

	r.update(server, func(k incarnation.Known) incarnation.Known { return k.With(c) })
	return "", "", nil
}

// Adopt records a run that a data node has met, and reports whether that is news. It takes effect at
// once, and is written within WriteDelay, or by Write.
func (r *Registry) Adopt(server string, run incarnation.RunID) (changed bool) {
	changed = r.update(server, func(k incarnation.Known) incarnation.Known { return k.Adopt(run) })
	if changed {
		r.soon()
	}
	return changed
}

// update changes what is known about the server, and calls OnOutdated if that ends its known run.
func (r *Registry) update(server string, change func(incarnation.Known) incarnation.Known) (changed bool) {
	r.mu.Lock()
	old := r.now.Others[server]
	k := change(old)
	if k != old {
		r.now.Others[server] = k
	}

	outdated := k.RunID() != old.RunID() || k.Contested != old.Contested
	if outdated {
		delete(r.held, server)
	}
	r.mu.Unlock()

	if outdated && old.Log != "" && r.OnOutdated != nil {
		r.OnOutdated(server)
	}
	return k != old
}

// Stored records that the server has stored the term and all entries up to held, while entries up
// to commit are committed. It ignores servers that have claimed nothing yet.
func (r *Registry) Stored(server string, term, held, commit uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	k, ok := r.now.Others[server]
	if !ok {
		return
	}
	r.held[server] = max(r.held[server], held)
	now := k
	now.Term, now.Index = max(k.Term, term), max(k.Index, min(r.held[server], commit))
	if now != k {
		r.now.Others[server] = now
		r.soon()
	}
}

// Applies records that the command at the index is committed, and reports whether that is news. If it
// is urgent, it is on disk when Applies returns, unless the disk is not writable.
func (r *Registry) Applies(index uint64, urgent bool) (changed bool) {
	r.mu.Lock()
	changed = index > r.now.Committed
	r.now.Committed = max(r.now.Committed, index)
	r.mu.Unlock()
	switch {
	case changed && urgent:
		r.Write()
	case changed:
		r.soon()
	}
	return changed
}

// Applied is the last command that was applied here, in this run or an earlier one.
func (r *Registry) Applied() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.now.Committed
}

// Committed is an entry that is known to be committed. For a file of an older version, it is an
// entry that another voter had, and may lie beyond what this log has in common with it.
func (r *Registry) Committed() uint64 {
	if applied := r.Applied(); applied > 0 {
		return applied
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var index uint64
	for _, k := range r.now.Others {
		index = max(index, k.Index)
	}
	return index
}

// soon schedules a write within WriteDelay.
func (r *Registry) soon() {
	select {
	case r.dirty <- struct{}{}:
	default:
	}
}

// Hurry has the pending changes written at once. It doesn't wait for that.
func (r *Registry) Hurry() {
	select {
	case r.urgent <- struct{}{}:
	default:
	}
}

// Run writes changes to the file until ctx is done, and then flushes what remains.
func (r *Registry) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			r.writeIfDirty()
			return
		case <-r.dirty:
			r.soon()
		}
		t := time.NewTimer(WriteDelay)
		select {
		case <-t.C:
		case <-r.urgent:
		case <-ctx.Done():
		}
		t.Stop()
		r.writeIfDirty()
	}
}

func (r *Registry) writeIfDirty() {
	select {
	case <-r.dirty:
		r.Write()
	default:
	}
}

// Write writes the current state. If that fails, Run retries.
func (r *Registry) Write() {
	r.file.Lock()
	defer r.file.Unlock()
	r.mu.Lock()
	l := r.copied()
	r.mu.Unlock()
	err := r.put(l)
	if err != nil {
		r.soon()
	}
	switch failing := err != nil; {
	case failing && !r.failing:
		r.log.Warn("can't store the state of the other voters; retrying every second", "error", err)
	case !failing && r.failing:
		r.log.Info("the state of the other voters can be stored again")
	}
	r.failing = err != nil
}
