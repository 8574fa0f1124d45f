package observe

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/failover/datanode/nodetest"
	"kineshim/internal/damage"
	"kineshim/internal/record/recordtest"
)

func justPromoted() nodetest.Node {
	f := nodetest.New("a", recordtest.Solo()).Serving(1)
	f.S.PromotionEnded(nil, f.Now())
	return f
}

func TestDeferLookupFailures_OnlyWhatMarksCanCause(t *testing.T) {
	lookup := damage.Finding{Scope: damage.Files, Check: damage.FileScrub, Evidence: "query_primary"}
	unreadable := damage.Finding{Scope: damage.Files, Check: damage.FileScrub, Evidence: "read"}
	application := damage.Finding{Scope: damage.Applications, Check: damage.FileScrub, Evidence: "catalog 16400"}

	for name, c := range map[string]struct {
		report   damage.Report
		repeat   bool
		findings int
	}{
		"intact":              {},
		"timeout":             {report: damage.Report{OwnErr: context.DeadlineExceeded}},
		"refused login":       {report: damage.Report{OthersErr: &pgconn.PgError{Code: "3D000"}}, repeat: true},
		"failed lookup":       {report: damage.Report{Found: damage.Verdict{lookup, application}}, repeat: true, findings: 1},
		"damaged file":        {report: damage.Report{Found: damage.Verdict{lookup, unreadable}}, findings: 2},
		"damaged application": {report: damage.Report{Found: damage.Verdict{application}}, findings: 1},
	} {
		f := justPromoted()
		repeat := deferLookupFailures(f.Node, &c.report)
		due := f.S.CatalogRepairDue(f.Now())
		if repeat != c.repeat || due != c.repeat || len(c.report.Found) != c.findings {
			t.Errorf("%s: repeat %t, repair due %t, findings %v; want %t and %d findings",
				name, repeat, due, c.report.Found, c.repeat, c.findings)
		}
	}
}

func TestDeferFinding_OnlyAnInternalErrorAndRequestsAScrub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for cause, want := range map[error]bool{
			&pgconn.PgError{Code: "XX000"}: true,
			&pgconn.PgError{Code: "XX001"}: false,
			damage.Short("row 7"):          false,
			damage.Mismatch("digest"):      false,
		} {
			f := justPromoted()
			finding := damage.Confirm(t.Context(), damage.Keys, func() error { return cause })
			got := f.DeferFinding(damage.FoundBy(damage.TableEnd, finding))
			if got != want || f.S.Scrubs.Urgent != want {
				t.Errorf("DeferFinding(%v) = %t, scrub requested: %t; want %t", cause, got, f.S.Scrubs.Urgent, want)
			}
		}
	})
}
