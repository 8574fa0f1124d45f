package replication

import (
	"context"
	"io/fs"
)

func (a *acknowledger) Disconnect() { a.close() }

const CheckpointAfter = checkpointAfter

const FreezeTimeout = freezeTimeout

const TimelinesOfSegment = timelinesOfSegment

func (pr *Primary) OpenAcknowledger(ctx context.Context) (*acknowledger, error) {
	return pr.openAcknowledger(ctx)
}

func (s *Standby) CheckWALIn(ctx context.Context, dir fs.FS) error { return s.checkWAL(ctx, dir) }
