package reload

import (
	"context"
)

// rescanRequest has the length of reloadRequest, because the daemon reads that many bytes.
const rescanRequest = "rescan\n"

// Outcome is the result of a reload or a rescan.
type Outcome struct {
	// Lines describe the changes, for the operator.
	Lines []string `json:"lines,omitempty"`
	// Failed has the reason for each voter that isn't running, by cluster ID.
	Failed map[string]string `json:"failed,omitempty"`
}

// rescan calls Options.Rescan, if there is one.
func (r *Reloader[T]) rescan() (Outcome, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	switch {
	case r.o.Rescan == nil:
		return Outcome{}, nil
	case !r.active:
		return Outcome{}, ErrNotRunning
	}
	return r.o.Rescan()
}

// RequestRescan makes the witness that uses dataDir start and stop voters to match that directory.
// The witness doesn't read its configuration file.
func RequestRescan(ctx context.Context, dataDir string) (Outcome, error) {
	c, err := dial(ctx, dataDir)
	if err != nil {
		return Outcome{}, err
	}

	return exchange(ctx, c, rescanRequest)
}
