package upgrade

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
)

// At NOSPACE, this version's tombstones omit the deleted value. A release still delivers it to
// watchers, as the standby and as the primary.
func TestDeleteAtNoSpace_ReleaseSendsPreviousValue(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		r := createdBy(t, release)
		ctx, cancel := context.WithTimeout(t.Context(), 3*armWithin)
		defer cancel()
		upgraded := cluster.Other(r.primary(t))
		old := cluster.Other(upgraded)
		r.change(t, upgraded, r.now)
		r.waitArmed(t)
		r.switchover(t, upgraded)
		r.waitArmed(t)

		client := r.clients[upgraded]
		put, err := client.Put(ctx, "/deleted", "previous")
		must(t, err)
		_, err = pb.NewMaintenanceClient(client.ActiveConnection()).Alarm(ctx,
			&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: pb.AlarmType_NOSPACE})
		must(t, err)
		_, err = client.Delete(ctx, "/deleted")
		must(t, err)

		check := func(role string) {
			watch := r.clients[old].Watch(ctx, "/deleted", clientv3.WithRev(put.Header.Revision+1), clientv3.WithPrevKV())
			got := <-watch
			if len(got.Events) != 1 || got.Events[0].Type != clientv3.EventTypeDelete ||
				string(got.Events[0].PrevKv.GetValue()) != "previous" {
				t.Errorf("as the %s: events %v, error %v", role, got.Events, got.Err())
			}
		}
		r.change(t, old, r.old) // after a restart, it reads the event from the table
		r.waitArmed(t)
		check("standby")
		r.switchover(t, old)
		check("primary")
		if got, err := r.clients[old].Get(ctx, "/deleted"); err != nil || got.Count != 0 {
			t.Errorf("the key is back: %v, %v", got, err)
		}
	})
}
