package observe

import (
	"context"
	"testing"
	"testing/synctest"

	"kineshim/failover/datanode"
	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/state"
	"kineshim/internal/record/recordtest"
	pb "kineshim/proto"
)

type fixedExtent struct {
	datanode.Engine
	row int64
}

func (e fixedExtent) TableExtent(context.Context) (state.Extent, error) {
	return state.Extent{Row: e.row}, nil
}

// From the promotion on, marks in the catalogs' indexes can hide the whole table, but not a part of it.
func TestReadExtent_MissingTableIsNoDamageDuringAPromotion(t *testing.T) {
	for _, c := range []struct {
		row                int64
		promoting, damaged bool
	}{
		{row: 0, promoting: true},
		{row: 0, damaged: true},
		{row: 6, promoting: true, damaged: true},
	} {
		f := nodetest.New("b", recordtest.Paired())
		f.WithDatabase(t)
		f.Node.Engine = fixedExtent{row: c.row}
		pg := &f.S.Postgres
		f.S.Run.Up, f.S.Run.Obs.InRecovery, f.S.Run.Obs.ReplayLSN = true, true, 100
		f.S.Peer.Last = &pb.NodeState{
			SystemId: pg.Data.SystemID, Timeline: f.S.Run.Obs.Timeline, Integrity: &pb.Integrity{TableRow: 7, TableLsn: 100},
		}
		before := f.State()
		f.S.Primary.Promoting = c.promoting
		synctest.Test(t, func(t *testing.T) {
			err := readExtent(t.Context(), f.Node, &before)
			if found := f.State().Postgres.Data.Damage; err == nil || (len(found) > 0) != c.damaged {
				t.Errorf("%+v: %v, with the findings %v", c, err, found)
			}
		})
	}
}
