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
	return len(c.UnverifiedPromotionsSince(ctx, since)) > 0
}

// UnverifiedPromotionsSince returns those promotions, from the first data node that knows of any.
func (c *Cluster) UnverifiedPromotionsSince(ctx context.Context, since time.Time) []*proto.HistoryEvent {
	for _, node := range DataNodes {
		labeled := slices.DeleteFunc(c.events(ctx, node), func(e *proto.HistoryEvent) bool {
			return e.GetAtUnixMilli() < since.UnixMilli() || !strings.Contains(e.GetWhy(), record.NoteUnverified)
		})
		if len(labeled) > 0 {
			return labeled
		}
	}
	return nil
}

// events returns the record's history, or nothing if the node is down.
func (c *Cluster) events(ctx context.Context, node string) []*proto.HistoryEvent {
	control, err := c.Control(node)
	if err != nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	history, _ := control.History(ctx, &proto.HistoryRequest{})
	return history.GetEvents()
}
