package kinetable

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// QuotaState is what package quota must remember across restarts and failovers. Releases before
// 0.8.0 leave it unchanged.
type QuotaState struct {
	// BaselineBytes is the size of the keys in memory when they first came under the quota, or 0 once
	// that no longer matters. It is NoBaseline after an upgrade, after Replace, and after kine has
	// used the table.
	BaselineBytes int64
	// UncompactedMinutes with writes have passed without a client's compaction. The count is void
	// unless CompactedRevision is still the compacted revision.
	UncompactedMinutes, CompactedRevision int64
}

// NoBaseline means that the keys have yet to be measured.
const NoBaseline = -1

// QuotaState returns the state as of when the Store was opened.
func (s *Store) QuotaState() QuotaState { return s.quota }

// SaveQuotaState stores the state. It is durable once a later batch is. After Replace, it does nothing.
func (s *Store) SaveQuotaState(ctx context.Context, q QuotaState) error {
	err := s.helpers.With(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, `UPDATE kineshim_state SET baseline_bytes = $1, uncompacted_minutes = $2,
			uncompacted_revision = $3, `+keepDigest+` WHERE lineage = $4`,
			q.BaselineBytes, q.UncompactedMinutes, q.CompactedRevision, s.lineage)
		return err
	})
	if err != nil {
		return fmt.Errorf("save the state of the memory quota: %w", err)
	}
	return nil
}
