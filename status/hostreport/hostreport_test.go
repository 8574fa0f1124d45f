package hostreport

import (
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/health"
	pb "kineshim/proto"
)

func TestStore_OldResultsAreUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		s := Open("node1", dir)
		require := func(when string, code health.Code, want health.Status, unsupported bool) {
			t.Helper()
			if c := health.Report(s.Conditions()).Get(code, "node1"); c.Status != want || c.Unsupported != unsupported {
				t.Errorf("%s: %+v", when, c)
			}
		}
		require("never installed", health.UnitDisabled, health.Unknown, true)
		_, err := s.Submit(t.Context(), &pb.SubmitConditionsRequest{ValidMs: 1000, Conditions: pb.Conditions(health.Report{
			health.Pass(health.UnitDisabled, "node2"), health.Pass(health.DataDamaged, ""), health.Pass("later", ""),
		})})
		if err != nil {
			t.Fatal(err)
		}
		require("submitted", health.UnitDisabled, health.OK, false)
		require("omitted", health.RenewalDue, health.Unknown, false)
		require("of another unit", health.ImageMissing, health.Unknown, true)
		require("one of the daemon's", health.DataDamaged, health.Unknown, false)
		time.Sleep(time.Second)
		require("expired", health.UnitDisabled, health.Unknown, false)
		s = Open("node1", dir)
		require("after a restart", health.UnitDisabled, health.Unknown, false)
	})
}
