package restic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"
)

// A backup waits for the other server's prune. Each attempt costs restic's key derivation.
const lockWait, lockPoll = 10 * time.Minute, 20 * time.Second

// Source is what a backup stores.
type Source struct {
	// Dir is an absolute path. Files that haven't changed since the last backup of that Dir and Host
	// aren't read again. Mounts in it are included.
	Dir, Host string
	// Time is stored in whole seconds. The default is now.
	Time time.Time
	Tags []string
	// Progress, if set, gets the bytes transferred so far.
	Progress func(bytes int64)
	// Waiting, if set, is called once, when the backup starts to wait for the repository's lock.
	Waiting func()
}

// Backup stores a directory, and creates the repository if necessary. Whatever fails or dies, the
// snapshot only exists if restic has read every file.
func (r *Repository) Backup(ctx context.Context, s Source) (Snapshot, error) {
	if r.options.ReadOnly {
		return Snapshot{}, errReadOnly
	}
	at := cmp.Or(s.Time, time.Now()).UTC().Truncate(time.Second)
	result := Snapshot{Time: at, Host: s.Host, Tags: s.Tags, Cluster: r.options.Cluster}
	// With ".", restic wouldn't store the directory's own owner and mode.
	j := job{dir: filepath.Dir(s.Dir), progress: s.Progress}
	j.args = []string{"backup", "./" + filepath.Base(s.Dir), "--host=" + s.Host, "--time=" + at.Format(time.DateTime)}
	for _, tag := range s.Tags {
		if strings.Contains(tag, ",") || tag != strings.TrimSpace(tag) {
			return Snapshot{}, fmt.Errorf("restic can't store the tag %q", tag)
		}
		j.args = append(j.args, "--tag="+tag)
	}
	// A retry only reads what has changed since the failed attempt, which may have taken hours.
	if rejected, ok := r.rejected.LoadAndDelete(s.Dir); ok {
		j.parent = rejected.(*file)
		j.args = append(j.args, "--parent="+j.parent.id)
	}
	j.created = func(snapshot *file, err error) {
		if err != nil {
			r.rejected.Store(s.Dir, snapshot)
		}
		result.ID = snapshot.id
	}
	if err := r.create(ctx); err != nil {
		return Snapshot{}, fmt.Errorf("open the repository: %w", err)
	}
	deadline := time.Now().Add(lockWait)
	err := r.write(ctx, j)
	if errors.Is(err, ErrLocked) && s.Waiting != nil {
		s.Waiting()
	}
	for errors.Is(err, ErrLocked) && time.Now().Before(deadline) && sleep(ctx, lockPoll) == nil {
		err = r.write(ctx, j)
	}
	if err != nil || result.ID == "" {
		return Snapshot{}, cmp.Or(err, errors.New("restic has exited without a snapshot"))
	}
	return result, nil
}
