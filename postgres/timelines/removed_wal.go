package timelines

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

// streamTimeout is how long the peer may take to send the first message of a trial stream.
const streamTimeout = 3 * time.Second

// CheckWALSinceFork returns ErrWALRemoved if the peer no longer has the WAL file in which its history
// leaves this node's. A rewound server must replay everything from there. It uses up the connection.
func (s *Store) CheckWALSinceFork(ctx context.Context, conn *pgconn.PgConn, d postgres.DataState, peer Peer) error {
	own, err := s.History(d.Timeline)
	if err != nil {
		return err
	}
	fork, segment := ForkPoint(own, peer), record.LSN(max(d.WALSegmentBytes, 1))

	// Recovery reads a file from the newest timeline that has it.
	timeline := peer.Timeline
	for _, span := range peer.Forks {
		if span.End/segment > fork/segment {
			timeline = span.Timeline
			break
		}
	}
	return TryStream(ctx, conn, timeline, fork, d.WALSegmentBytes)
}

// TryStream starts streaming where a walreceiver would, at the beginning of a WAL file, and reads
// the first message. Only then does a peer report that it has removed the file.
func TryStream(ctx context.Context, conn *pgconn.PgConn, timeline uint32, have record.LSN, segmentBytes uint64) error {
	if segmentBytes == 0 {
		return errors.New("the size of WAL files is unknown")
	}
	ctx, cancel := context.WithTimeout(ctx, streamTimeout)
	defer cancel()
	from := have - have%record.LSN(segmentBytes)
	err := pgsession.StartStreaming(ctx, conn, from, timeline)
	if err != nil {
		return walRemoved(err)
	}
	msg, err := conn.ReceiveMessage(ctx)
	if err != nil {
		return err
	}
	if e, ok := msg.(*pgproto3.ErrorResponse); ok {
		return walRemoved(pgconn.ErrorResponseToPgError(e))
	}
	return nil
}

// walRemoved turns the server's "requested WAL segment … has already been removed" into
// ErrWALRemoved.
func walRemoved(err error) error {
	if pgsession.SQLState(err) == "58P01" {
		return fmt.Errorf("%w: %w", postgres.ErrWALRemoved, err)
	}
	return err
}
