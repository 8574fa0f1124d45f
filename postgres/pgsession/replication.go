package pgsession

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"kineshim/internal/record"
	"kineshim/postgres"
)

// PeerStream opens a replication connection to the peer, which must be a primary.
func (d *Dialer) PeerStream(ctx context.Context) (*pgconn.PgConn, error) {
	conn, err := d.ConnectPeer(ctx, "", map[string]string{
		"application_name": "kineshim_check",
		"replication":      "true",
	})
	if err != nil {
		return nil, err
	}
	if conn.ParameterStatus("in_hot_standby") != "off" {
		CloseSession(conn)
		return nil, fmt.Errorf("the peer: %w", postgres.ErrNotPrimary)
	}
	return conn, nil
}

func OneRow(ctx context.Context, conn *pgconn.PgConn, command string, columns int) ([][]byte, error) {
	results, err := conn.Exec(ctx, command).ReadAll()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", command, err)
	}
	if len(results) == 0 || len(results[0].Rows) != 1 || len(results[0].Rows[0]) < columns {
		return nil, fmt.Errorf("%s: unexpected response", command)
	}
	return results[0].Rows[0], nil
}

// StartStreaming sends START_REPLICATION and waits for the server to accept it.
func StartStreaming(ctx context.Context, conn *pgconn.PgConn, from record.LSN, timeline uint32) error {
	conn.Frontend().SendQuery(
		&pgproto3.Query{String: fmt.Sprintf("START_REPLICATION PHYSICAL %s TIMELINE %d", from, timeline)})
	if err := conn.Frontend().Flush(); err != nil {
		return err
	}
	for {
		msg, err := conn.ReceiveMessage(ctx)
		if err != nil {
			return err
		}
		switch msg := msg.(type) {
		case *pgproto3.CopyBothResponse:
			return nil
		case *pgproto3.ErrorResponse:
			return pgconn.ErrorResponseToPgError(msg)
		case *pgproto3.NoticeResponse, *pgproto3.ParameterStatus:
		default:
			return fmt.Errorf("start replication: unexpected %T", msg)
		}
	}
}
