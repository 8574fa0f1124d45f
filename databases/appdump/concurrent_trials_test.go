package appdump

import (
	"bytes"
	"sync"
	"testing"

	. "kineshim/postgres/pgfixture"
	pb "kineshim/proto"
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
