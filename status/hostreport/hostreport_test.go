package hostreport

import (
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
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
		require("never installed", healthcode.UnitDisabled, health.Unknown, true)
		_, err := s.Submit(t.Context(), &pb.SubmitConditionsRequest{ValidMs: 1000, Conditions: pb.Conditions(health.Report{
			health.Pass(healthcode.UnitDisabled, "node2"), health.Pass(healthcode.DataDamaged, ""), health.Pass("later", ""),
		})})
		if err != nil {
			t.Fatal(err)
		}
		require("submitted", healthcode.UnitDisabled, health.OK, false)
		require("omitted", healthcode.RenewalDue, health.Unknown, false)
		require("of another unit", healthcode.ImageMissing, health.Unknown, true)
		require("one of the daemon's", healthcode.DataDamaged, health.Unknown, false)
		time.Sleep(time.Second)
		require("expired", healthcode.UnitDisabled, health.Unknown, false)
		s = Open("node1", dir)
		require("after a restart", healthcode.UnitDisabled, health.Unknown, false)
	})
}
