package alarm

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/record"
	"kineshim/status/incident"
)

// recordEvery is the precision of an application's downtime.
const recordEvery = 2 * time.Second

// entries are what a journal stores, and sends to the other members.
type entries struct {
	Cluster   string        `json:"cluster"`
	Faults    incident.Log  `json:"faults,omitempty"`
	Announced announcements `json:"announced,omitempty"`
}

// journal is what the members remember together: faults, and which alarms await their closing message. Each
// has a copy, with or without alarm channels. It is safe for concurrent use.
type journal struct {
	// file is "" for a journal that is only in memory.
	file string
	log  *slog.Logger
	// stored is the file's content. Only one goroutine may call load and save.
	stored []byte

	mu      sync.Mutex // guards the fields below
	started time.Time
	// entries is replaced, never modified. encoded and digest follow it.
	entries entries
	encoded []byte
	digest  string
	// merged has the digest of each member's copy when it was last merged.
	merged map[string]string
}

func (j *journal) load(cluster string, now time.Time) {
	var old entries
	if err := readJSON(j.file, &old); err != nil {
		j.log.Warn("can't read the past incidents: copying them from the other members", "error", err)
		old = entries{}
	}
	if old.Cluster != cluster {
		old = entries{Cluster: cluster}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.started = now
	j.set(old)
	j.stored = j.encoded
}

// readJSON leaves v unchanged if the file doesn't exist.
func readJSON(file string, v any) error {
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

// set requires mu.
func (j *journal) set(e entries) {
	if j.encoded != nil && slices.Equal(e.Faults, j.entries.Faults) &&
		slices.EqualFunc(e.Announced, j.entries.Announced, announcement.equal) {
		return
	}
	b, err := json.Marshal(e)
	if err != nil {
		j.log.Warn("can't record an incident", "error", err)
		return
	}
	j.entries, j.encoded, j.digest = e, b, fmt.Sprintf("%.8x", sha256.Sum256(b))
}

func (j *journal) update(change func(*entries)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	e := j.entries
	change(&e)
	j.set(e)
}

func (j *journal) read() entries {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.entries
}

func (j *journal) export() (encoded []byte, digest string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.encoded, j.digest
}

// save writes the file if the entries have changed. After a failure, the next call tries again.
func (j *journal) save() {
	b, _ := j.export()
	if j.file == "" || bytes.Equal(b, j.stored) {
		return
	}
	if err := fsutil.Replace(j.file, b, 0o600, -1, -1, true); err != nil {
		j.log.Debug("can't save the incidents", "error", err)
		return
	}
	j.stored = b
}

// observe records the view of the member named self.
func (j *journal) observe(self string, v View, now time.Time) {
	var setUp time.Time // setting up a cluster is no incident
	if i := slices.IndexFunc(v.Record.History, func(e record.Event) bool { return e.Kind == record.Pair }); i >= 0 {
		setUp = time.UnixMilli(v.Record.History[i].AtUnixMilli)
	} else if v.Record.Epoch <= 1 {
		return
	}
	o := incident.Observation{Now: now, Record: v.Record}
	if isCutOff(v.Others) {
		o.Isolated = self
	}
	servedElsewhere := slices.ContainsFunc(v.Others, func(o Other) bool {
		return o.Role == record.Data && o.Answer.Cluster != nil && o.Answer.Cluster.Serving
	})
	o.Report = v.Report.Where(func(c health.Condition) bool {
		onlyHere := servedElsewhere && c.Code == health.DatastoreUnavailable && c.Fails()
		fromSetup := c.Fails() && c.Impact == health.NotArmed && now.Add(-c.Age).Before(setUp)
		return !onlyHere && !fromSetup && !v.isAbandoned(c.Subject)
	})
	j.update(func(e *entries) {
		if now.Sub(j.started) < clockSync && isBehind(now, v.Record) {
			return
		}
		o.Started = j.started
		e.Faults = e.Faults.Observe(o)
		if len(v.Events) > 0 {
			e.Faults = e.Faults.Merge(v.Events, now)
		}
	})
}

// clockSync is how long a machine that boots with an old date gets to set its clock.
const clockSync = time.Hour

// isBehind reports whether now is well before the record's last event. A fault with such a start would spread.
func isBehind(now time.Time, r *record.Record) bool {
	return len(r.History) > 0 && time.UnixMilli(r.History[len(r.History)-1].AtUnixMilli).Sub(now) > clockSkew
}

// copyFrom merges the other members' copies, if they have changed.
func (j *journal) copyFrom(others []Other, fetch func(record.Member) ([]byte, error), now time.Time) {
	for _, o := range others {
		j.mu.Lock()
		known := j.merged[o.Name] == o.Answer.Journal
		j.mu.Unlock()

		hasJournal := o.IsActive() && o.Answer.Journal != ""
		if known || !hasJournal || fetch == nil {
			continue
		}

		b, err := fetch(o.Member)
		if err == nil {
			err = j.merge(o, b, now)
		}
		if err != nil {
			j.log.Debug("can't copy the incidents; retrying", "from", o.Name, "error", err)
		}
	}
}

func (j *journal) merge(from Other, encoded []byte, now time.Time) error {
	var theirs entries
	if err := json.Unmarshal(encoded, &theirs); err != nil {
		return err
	}
	// A witness has the rest from the servers, and may have no reliable clock.
	faults := slices.DeleteFunc(theirs.Faults, func(f incident.Fault) bool {
		return from.Role != record.Data && f.Subject != from.Name && f.Isolated != from.Name
	})
	for i, f := range faults {
		faults[i].Subject, faults[i].Application, faults[i].Summary = line(f.Subject), line(f.Application), line(f.Summary)
	}
	j.update(func(e *entries) {
		e.Faults = e.Faults.Merge(faults, now)
		e.Announced = e.Announced.merge(theirs.Announced...)
		j.merged[from.Name] = from.Answer.Journal
	})
	return nil
}
