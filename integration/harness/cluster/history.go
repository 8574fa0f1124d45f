package cluster

import (
	"context"
	"slices"
	"strings"
	"time"

	"kineshim/internal/record"
	"kineshim/proto"
)

// PromotedUnverifiedSince reports whether a node has been promoted since then without comparing its
// WAL with the other's. Revisions jump after that, and older ones are compacted.
func (c *Cluster) PromotedUnverifiedSince(ctx context.Context, since time.Time) bool {
	return slices.ContainsFunc(DataNodes, func(node string) bool {
		control, err := c.Control(node)
		if err != nil {
			return false
		}
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		history, _ := control.History(ctx, &proto.HistoryRequest{}) // the node may be down
		return slices.ContainsFunc(history.GetEvents(), func(e *proto.HistoryEvent) bool {
			return e.GetAtUnixMilli() >= since.UnixMilli() && strings.Contains(e.GetWhy(), record.NoteUnverified)
		})
	})
}
