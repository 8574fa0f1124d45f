package backups

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/volumes"
)

// inheritedFile has the losses that claims have last inherited, by UID. It keeps their backups on schedule
// while the sources can't be read, and never permits a recovery.
const inheritedFile = "inherited-losses.json"

func (s Server) inheritedPath() string { return filepath.Join(s.Host.StateDir, inheritedFile) }

// rememberLosses takes the results of Observe.
func (s Server) rememberLosses(st State, observeErr error) error {
	if observeErr != nil {
		return nil
	}

	losses := map[string]time.Duration{}
	for _, v := range st.Volumes {
		if v.OptInIsUnread() {
			return nil
		}
		if loss := v.PlannedLoss(); loss > 0 && v.OptIn().IsInherited() {
			losses[v.UID] = loss
		}
	}
	if len(losses) == 0 {
		return os.RemoveAll(s.inheritedPath())
	}

	content, err := json.Marshal(losses)
	if err != nil {
		return err
	}
	if err := fsutil.MkdirAll(s.Host.StateDir, 0o700); err != nil {
		return err
	}
	return fsutil.ReplaceIfChanged(s.inheritedPath(), content, 0o600)
}

// recallLosses sets each volume's EarlierLoss. If the file is damaged, the backups are as frequent as possible.
func (s Server) recallLosses(all []volumes.Volume) {
	content, err := os.ReadFile(s.inheritedPath())
	if errors.Is(err, fs.ErrNotExist) {
		return
	}

	var losses map[string]time.Duration
	isDamaged := err != nil || json.Unmarshal(content, &losses) != nil
	for i, v := range all {
		all[i].EarlierLoss = losses[v.UID]
		if isDamaged {
			all[i].EarlierLoss = volumes.ShortestLoss
		}
	}
}
