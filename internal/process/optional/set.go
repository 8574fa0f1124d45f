package optional

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"path/filepath"
	"runtime/pprof"
	"time"

	"kineshim/internal/timers"
)

// superviseEvery is how often Supervise looks at the situation.
const superviseEvery = time.Second

// Set is the optional parts of a daemon. It is safe for concurrent use.
type Set struct {
	server string
	files  files
	log    *slog.Logger
	// now is the wall clock at the start, plus the time since then.
	now func() time.Time

	names []string
	parts map[string]*Part
	// history belongs to Supervise, once the set is open.
	history history
}

// Open accounts for the crash that has ended the previous run, if any, and captures that of this
// process. Errors are only logged, because the daemon must start regardless.
//
// The parts' names consist of lowercase letters and hyphens. They are retried in this order, and the first
// one is the last to be suspected.
func Open(server, dataDir, version string, names []string, log *slog.Logger) *Set {
	dir := directory(filepath.Join(dataDir, Dir))
	s := open(dir, version, names, time.Now(), log)
	s.server = server

	if err := dir.captureCrash(); err != nil {
		log.Warn("can't record crashes, so an optional part that keeps crashing won't be left out", "error", err)
	}
	return s
}

func open(f files, version string, names []string, now time.Time, log *slog.Logger) *Set {
	began, wallClock := time.Now(), now.Round(0)
	s := &Set{
		files: f, log: log, names: names, parts: map[string]*Part{},
		now: func() time.Time { return wallClock.Add(time.Since(began)) },
	}

	text, err := f.read(HistoryFile)
	if err != nil {
		log.Warn("can't read the history of crashes; starting all optional parts", "error", err)
	}
	s.history = parseHistory(text)

	s.history.start(s.takeCrash(), names, version, wallClock)
	s.save()

	for _, name := range names {
		s.parts[name] = s.newPart(name)
	}
	return s
}

// takeCrash returns how the previous run has ended.
func (s *Set) takeCrash() ending {
	output, err := s.files.read(outputFile)
	if err != nil {
		s.log.Warn("can't read the last crash's trace", "error", err)
	}

	last := endingOf(string(output) + "\n")
	if len(output) > 0 {
		name := cmp.Or(last.part, unattributed) + traceSuffix
		s.log.Warn("the previous run has crashed", "trace", filepath.Join(Dir, name))
		if err := s.files.write(name, output[:min(len(output), maxTraceBytes)]); err != nil {
			s.log.Warn("can't keep the last crash's trace", "error", err)
		}
	}

	// A crash counts only once its output is cleared. Otherwise each start would count it again.
	if err := s.files.write(outputFile, nil); err != nil {
		s.log.Warn("can't prepare the file for crash traces", "error", err)
		return ending{}
	}
	return last
}

// save stores the history. If that fails, it still applies to this run.
func (s *Set) save() {
	text, err := json.Marshal(s.history)
	if err == nil {
		err = s.files.write(HistoryFile, text)
	}
	if err != nil {
		s.log.Warn("can't store the history of crashes", "error", err)
	}
}

func (s *Set) newPart(name string) *Part {
	r := s.history.Parts[name]
	p := &Part{
		name: name, set: s, record: r, retried: make(chan struct{}),
		labeled: pprof.WithLabels(context.Background(), pprof.Labels(labelKey, name)),
	}

	if r.isLeftOut() {
		p.setState(LeftOut)
		s.log.Error("leaving out an optional part after repeated crashes",
			"part", name, "onlySuspected", r.Suspect, "retryAt", r.RetryAt)
	}
	return p
}

// Part returns the part with one of the names that Open was given.
func (s *Set) Part(name string) *Part { return s.parts[name] }

// Supervise retries the parts that are left out, and forgets the crashes of those that are stable. It
// returns when none is left, or ctx is canceled. Call it once, when the parts have been started.
func (s *Set) Supervise(ctx context.Context, situation func() Situation) {
	s.supervise(ctx, situation, superviseEvery)
}

func (s *Set) supervise(ctx context.Context, situation func() Situation, every time.Duration) {
	retries := newRetries(s.names, s.now())
	for len(s.history.Parts) > 0 {
		stable, retry := retries.step(&s.history, situation(), s.now())
		if len(stable) > 0 || retry != "" {
			s.save() // before the retry, which may crash at once
		}

		for _, name := range stable {
			s.parts[name].setState(Running)
		}
		if retry != "" {
			s.log.Info("retrying an optional part", "part", retry)
			s.parts[retry].setState(Retrying)
			close(s.parts[retry].retried)
		}

		if !timers.Sleep(ctx, every) {
			return
		}
	}
}
