package kinetable

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// Session is one in which Open can take the table over. That is much faster after Prepare and
// Rehearse: PostgreSQL has started its processes, and keeps a plan for the survey.
type Session struct {
	config *pgx.ConnConfig // of all sessions of the same engine
	conn   *pgx.Conn
	survey string // the statement that returns a survey
	// reader is the Store's first connection for reads; it may be nil. It was opened after conn, so
	// while conn lives, both belong to the same life of PostgreSQL.
	reader *pgx.Conn
}

// surveyName is the survey's prepared statement.
const surveyName = "kineshim_survey"

// promotionPoll is how often a rehearsal looks whether the standby has been promoted.
const promotionPoll = 5 * time.Millisecond

// Prepare opens a session for a takeover. The session can stay idle on a standby indefinitely: it
// holds no lock or snapshot, and survives the promotion.
func Prepare(ctx context.Context, dsn string) (*Session, error) {
	s, err := connect(ctx, dsn)
	if err != nil {
		return nil, err
	}
	s.survey = "EXECUTE " + surveyName
	if _, err := s.conn.Exec(ctx, fmt.Sprintf("PREPARE %s AS %s; %s", surveyName, surveySQL, s.survey)); err != nil {
		s.Close()
		return nil, fmt.Errorf("prepare a takeover: %w", err)
	}
	// This fails while the table isn't ours yet. The Store then opens a connection when it is.
	s.reader, _ = connectPrepared(ctx, poolConfig(s.config, readSettings), anyServer, readStatements)
	return s, nil
}

// Alive reports whether the session is still open. It doesn't block.
func (s *Session) Alive() bool { return alive(s.conn) }

// Rehearse waits until the promotion has finished, then runs the survey again: a promotion discards
// cached plans.
func (s *Session) Rehearse(ctx context.Context) error {
	for {
		var standby bool
		if err := s.conn.QueryRow(ctx, "SELECT pg_is_in_recovery()").Scan(&standby); err != nil {
			return err
		}
		if !standby {
			break
		}
		if err := pause(ctx, promotionPoll); err != nil {
			return err
		}
	}
	_, err := s.conn.Exec(ctx, s.survey)
	return err
}

// connect opens a session in which nothing is prepared.
func connect(ctx context.Context, dsn string) (*Session, error) {
	config, err := sessionConfig(dsn)
	if err != nil {
		return nil, err
	}
	ownSession(config)
	conn, err := pgx.ConnectConfig(ctx, config.Copy())
	if err != nil {
		return nil, err
	}
	return &Session{config: config, conn: conn, survey: surveySQL}, nil
}

// Close ends a session that no Store has.
func (s *Session) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeBound)
	defer cancel()
	_ = s.conn.Close(ctx) // it is closed in any case
	if s.reader != nil {
		abandon(s.reader)
	}
}
