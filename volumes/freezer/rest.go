package freezer

import (
	"context"
	"os"
	"time"
)

// MaxRest limits the wait between two pauses, also after the clock was set back.
const MaxRest = 2 * time.Minute

// Rest delays the next Pause of these cgroups. The deadline is stored as their modification time,
// which every backup of a pod sees, and which is deleted with the pod. If that can't be set, Rest
// waits itself.
func Rest(ctx context.Context, cgroups []Cgroup, d time.Duration) {
	deadline := time.Now().Add(min(d, MaxRest))
	for _, c := range cgroups {
		if unlessRemoved(os.Chtimes(string(c), time.Time{}, deadline)) != nil {
			sleepUntil(ctx, deadline)
		}
	}
}

// AwaitRest waits until the cgroups may be paused again.
func AwaitRest(ctx context.Context, cgroups []Cgroup) error {
	for _, c := range cgroups {
		info, err := os.Stat(string(c))
		if unlessRemoved(err) != nil {
			return err
		}
		if err == nil && time.Until(info.ModTime()) <= MaxRest {
			sleepUntil(ctx, info.ModTime())
		}
	}
	return ctx.Err()
}

func sleepUntil(ctx context.Context, deadline time.Time) {
	select {
	case <-time.After(time.Until(deadline)):
	case <-ctx.Done():
	}
}
