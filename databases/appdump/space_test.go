package appdump

import (
	"bytes"
	"errors"
	"testing"

	. "kineshim/postgres/pgfixture"
	pb "kineshim/proto"
	"kineshim/testkit/testenv"
)

func TestLoads_StopWhenSpaceIsLow(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1, withApplications).WithData(ctx)
	n.StartPrimary(ctx, 1)
	Check(t, "create", n.EnsureApplication(ctx, shop, password))
	d := databases(n, true)
	login(t, ctx, n, shop, "CREATE TABLE dumped ()")
	var saved bytes.Buffer
	Check(t, "dump", d.Dump(ctx, "shop", &saved))
	login(t, ctx, n, shop, "CREATE TABLE later ()")

	low := errors.New("disk space is low")
	d.CheckSpace = func() error { return low }
	request := &pb.RestoreDatabaseRequest{Name: "shop"}
	_, restoreErr := d.Restore(ctx, request, bytes.NewReader(saved.Bytes()))
	_, tryErr := d.Try(ctx, request, bytes.NewReader(saved.Bytes()))
	_, importErr := d.Import(ctx, &pb.ImportDatabaseRequest{Name: "shop", Replace: true}, &saved)
	for load, err := range map[string]error{"restore": restoreErr, "trial": tryErr, "import": importErr} {
		if !errors.Is(err, low) {
			t.Errorf("%s: %v", load, err)
		}
	}
	login(t, ctx, n, shop, "TABLE later")
}
