package deathwatch

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestMessage_SecondWaitsForADistantFirst(t *testing.T) {
	for delay, want := range map[time.Duration][]string{
		200 * time.Millisecond: {"witness", "node2"},
		time.Hour:              {"node2"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var notified []string
			notify := func(ctx context.Context, voter string, _ uint64) error {
				if voter == "witness" {
					select {
					case <-time.After(delay):
					case <-ctx.Done():
						return ctx.Err()
					}
				}
				notified = append(notified, voter)
				return nil
			}

			began := time.Now()
			Message{First: "witness", Second: "node2", Notify: notify, Log: slog.New(slog.DiscardHandler)}.Send(1)
			if took := time.Since(began); !slices.Equal(notified, want) || took > exitTimeout-orphanTimeout {
				t.Errorf("with a delay of %v, notified %v in %v; want %v before the exit", delay, notified, took, want)
			}
		})
	}
}
