package optional

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"path/filepath"
	"runtime/pprof"
	"sync"
	"time"
)

// Set is the optional parts of a daemon. It is safe for concurrent use.
type Set struct {
	server string
	files  files
	log    *slog.Logger
	// started is the wall clock at the start, and elapsed measures the time since then.
	started time.Time
	elapsed func() time.Duration

	mu      sync.Mutex // guards history and its file
	history history
}

// Open accounts for the crash that has ended the previous run, if any, and captures that of this
// process. Errors are only logged, because the daemon must start regardless.
func Open(server, dataDir, version string, log *slog.Logger) *Set {
	dir := directory(filepath.Join(dataDir, Dir))
	s := open(dir, version, time.Now(), log)
	s.server = server

	if err := dir.captureCrash(); err != nil {
		log.Warn("can't record crashes, so an optional part that keeps crashing won't be left out", "error", err)
	}
	return s
}

func open(f files, version string, now time.Time, log *slog.Logger) *Set {
	began := time.Now()
	s := &Set{files: f, log: log, started: now.Round(0), elapsed: func() time.Duration { return time.Since(began) }}

	text, err := f.read(HistoryFile)
	if err != nil {
		log.Warn("can't read the history of crashes; starting all optional parts", "error", err)
	}
	s.history = parseHistory(text)

	s.history.start(s.takeCrash(), version, s.started)
	s.save()
	return s
}

// takeCrash returns the part that has ended the previous run; "": none.
func (s *Set) takeCrash() string {
	output, err := s.files.read(outputFile)
	if err != nil {
		s.log.Warn("can't read the last crash's trace", "error", err)
	}

	part := blame(string(output) + "\n")
	if len(output) > 0 {
		name := cmp.Or(part, unattributed) + traceSuffix
		s.log.Warn("the previous run has crashed", "trace", filepath.Join(Dir, name))
		if err := s.files.write(name, output[:min(len(output), maxTraceBytes)]); err != nil {
			s.log.Warn("can't keep the last crash's trace", "error", err)
		}
	}

	// A crash counts only once its output is cleared. Otherwise each start would count it again.
	if err := s.files.write(outputFile, nil); err != nil {
		s.log.Warn("can't prepare the file for crash traces", "error", err)
		return ""
	}
	return part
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

func (s *Set) forget(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.history.Parts, name)
	s.save()
}

// Part returns a part. Call it once for each name, which consists of lowercase letters and hyphens.
func (s *Set) Part(name string) *Part {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.history.Parts[name]
	p := &Part{
		name: name, set: s, record: r,
		labeled: pprof.WithLabels(context.Background(), pprof.Labels(labelKey, name)),
	}

	switch {
	case r.RetryAt.After(s.started):
		p.setState(LeftOut)
		s.log.Error("leaving out an optional part that keeps crashing", "part", name, "retryAt", r.RetryAt)
	case r.pause() > 0:
		p.setState(Retrying)
	}
	return p
}
