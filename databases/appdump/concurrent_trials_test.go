package appdump

import (
	"bytes"
	"sync"
	"testing"

	. "kineshim/postgres/pgfixture"
	pb "kineshim/proto"
	"kineshim/testkit/testenv"
)

// With a directory as the destination, both servers verify their backups at the same time.
func TestTry_WaitsForAnotherTrial(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	d := databases(n, true)
	saved := dump(t, ctx, d)

	var trials sync.WaitGroup
	for range 2 {
		trials.Go(func() {
			r, err := d.Try(ctx, &pb.RestoreDatabaseRequest{Name: "shop"}, bytes.NewReader(saved))
			if err != nil || r.GetFailure() != "" {
				t.Errorf("Try() = %v, %v; want no failure", r, err)
			}
		})
	}
	trials.Wait()

	expectNoStaging(t, ctx, n)
}

func TestRestore_WaitsForATrial(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	d := databases(n, true)
	saved := dump(t, ctx, d)

	restored := make(chan error, 1)
	Check(t, "try", n.TryDatabase(ctx, shop, func(string) error {
		go func() { restored <- restore(ctx, d, "shop", bytes.NewReader(saved)) }()
		testenv.Until(t, "the restore waits", func() bool {
			return n.Value(ctx, `SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted`) == "1"
		})
		return nil
	}))

	Check(t, "restore", <-restored)
	expectNoStaging(t, ctx, n)
}
