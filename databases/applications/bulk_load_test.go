package applications

import (
	"testing"

	"kineshim/internal/config"
)

var bulkLoading = []config.Application{
	{Name: "shop", User: "clerk", AllowBulkLoad: true}, {Name: "logs", User: "clerk"}, {Name: "wiki", User: "wiki"},
}

func TestCheckBulkLoad_RefusesOnlyAVersionKnownToBeTooOld(t *testing.T) {
	for major, refused := range map[int]bool{0: false, 14: true, 15: false} {
		if got := CheckBulkLoad(bulkLoading, major); got.Failed() != refused {
			t.Errorf("CheckBulkLoad() on %d = %v, want refused = %t", major, got, refused)
		}
	}
	if got := CheckBulkLoad(bulkLoading[1:], 14); got.Failed() {
		t.Errorf("CheckBulkLoad() without the key = %v, want no problem", got)
	}
}

func TestAllPostgres_SharesBulkLoadsAmongAUsersDatabases(t *testing.T) {
	for _, a := range AllPostgres(bulkLoading) {
		if want := a.User == "clerk"; a.AllowBulkLoad != want {
			t.Errorf("%s: AllowBulkLoad = %t, want %t", a.Database, a.AllowBulkLoad, want)
		}
	}
}
