package restarts

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/workloads/rules"
)

// StateFile is outside the daemon's directories, so that only root can write it.
const StateFile = "/var/lib/kineshim-restart/state.json"

// maxSeen limits memory.Seen. A request that is forgotten is too old to be acknowledged again.
const maxSeen = 100

// memory is what a restore of the datastore must not roll back. It is a stored format.
type memory struct {
	// Seen has the IDs of the latest requests. Open is the only one for which this server may act.
	Seen []string `json:"seen,omitempty"`
	Open string   `json:"open,omitempty"`
	// Current is the latest request, until it is canceled, succeeds or is gone. Only it raises an alarm.
	Current string `json:"current,omitempty"`
	// ActedFor is the last request for which it has acted, and Acted its turn in that one.
	ActedFor string `json:"actedFor,omitempty"`
	Acted    Turn   `json:"acted,omitzero"`
	// Roster is what was ready here before that action, if it was a reboot with another turn to follow.
	Roster rules.Roster `json:"roster,omitzero"`

	// Due is set while work is waiting for the update window.
	Due due `json:"due,omitzero"`
}

// due is the window that should do some work, and when it ends.
type due struct {
	Window string    `json:"window"`
	By     time.Time `json:"by"`
	// Prevented is the first reason why the window hasn't started a run.
	Prevented string `json:"prevented,omitempty"`
}

func loadMemory(path string) (m memory, _ error) {
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err != nil {
		return m, err
	}

	if err := json.Unmarshal(content, &m); err != nil {
		return m, fmt.Errorf("%s is damaged; delete it: %w", path, err)
	}
	return m, nil
}

// save writes the file only if it has to, since it is called every minute.
func (m memory) save(path string) error {
	content, err := json.Marshal(m)
	if err != nil {
		return err
	}

	if old, err := os.ReadFile(path); err == nil && slices.Equal(old, content) {
		return nil
	}
	return fsutil.WriteDurably(path, content, 0o600)
}

// note opens a request that is new and still asks this server, and closes one that has ended or is gone.
func (m *memory) note(q Request, own Turn) {
	if q.ID != "" && !slices.Contains(m.Seen, q.ID) {
		m.Seen = append(m.Seen[max(0, len(m.Seen)+1-maxSeen):], q.ID)
		m.Current = q.ID
		if own.Phase == Asked && !q.isVoid() {
			m.Open = q.ID
		}
	}

	if m.Current != q.ID || q.Canceled != "" || q.Succeeded() {
		m.Current = ""
	}

	rolledBack := m.ActedFor == q.ID && (own.Phase == Asked || own.Phase == Acknowledged)
	if m.Open != q.ID || !q.isOpen() || rolledBack {
		m.Open = ""
	}
}
