package recovery

import (
	"errors"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/volumes"
	"kineshim/volumes/restore"
)

// inheritingSite has wiki, which inherits from its Namespace, and shop, which has its own annotation.
func inheritingSite(t *testing.T) *site {
	s := newSite(t, "wiki", "shop")
	s.tenants[0].inherits, s.namespaceSays = true, "15m"
	return s
}

// forecastFor returns "" if the application is recovered.
func (s *site) forecastFor(name string) string {
	report, _ := s.watch()
	for _, one := range report.Get(healthcode.VolumeRecoveryUnready, "").Get(healthcode.Recoveries) {
		if one.Application == "shop/"+name {
			return one.Obstacle
		}
	}
	return "no forecast"
}

func TestWatch_InheritedLoss(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*site)
		want   string
	}{
		"as it is":   {func(*site) {}, ""},
		"opted out":  {func(s *site) { s.namespaceSays = "off" }, "no forecast"},
		"invalid":    {func(s *site) { s.namespaceSays = "true" }, `"true" in kineshim/recover on Namespace shop`},
		"unreadable": {func(s *site) { s.namespacesFail = true }, "can't be read: list namespaces"},
		"too old":    {func(s *site) { s.tenants[0].backedUp = time.Now().Add(-time.Hour) }, "lose more than 15m"},
	} {
		s := inheritingSite(t)
		c.change(s)
		if got := s.forecastFor("wiki"); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: the obstacle is %q; want %q", name, got, c.want)
		}

		s.silent = healthcode.RecoveryAfter
		for _, one := range s.tenants {
			one.backedUp = one.backedUp.Add(-s.silent)
		}
		if _, due := s.watch(); !due {
			t.Errorf("%s: the claim with its own annotation isn't recovered: %s", name, s.forecastFor("shop"))
		}

		s.tenants = s.tenants[:1]
		if _, due := s.watch(); due != (c.want == "") {
			t.Errorf("%s: a recovery is due: %t", name, due)
		}
	}
}

func TestWatch_ReadErrorResolvesNoAlarm(t *testing.T) {
	s := inheritingSite(t)
	s.tenants, s.namespacesFail = s.tenants[:1], true

	report, _ := s.watch()
	for _, code := range []health.Code{healthcode.VolumeRecoveryUnready, healthcode.VolumeRecoveryLapsed} {
		if report.Get(code, "").Status == health.OK {
			t.Errorf("%s passes", code)
		}
	}
}

func TestWatch_PromisesNothingThatAnOlderServerIgnores(t *testing.T) {
	s := inheritingSite(t)
	s.otherVersion = "0.7.0"
	if wiki, shop := s.forecastFor("wiki"), s.forecastFor("shop"); !strings.Contains(wiki, "0.7.0") || shop != "" {
		t.Errorf("the obstacles are %q and %q; want one for the inherited loss only", wiki, shop)
	}
}

func TestConfirm_ReadsTheInheritedLossAgain(t *testing.T) {
	s := inheritingSite(t)
	s.tenants, s.silent = s.tenants[:1], healthcode.RecoveryAfter
	s.tenants[0].backedUp = time.Now().Add(-s.silent)
	confirm := func() error {
		planned := candidate{claims: []volumes.Volume{{Namespace: "shop", Name: "wiki"}}}
		return s.recoverer().confirm(t.Context(), planned, time.Time{})
	}

	// The site's Lease is never the planned one, and that is checked last.
	if err := confirm(); !errors.Is(err, restore.ErrSourceAlive) {
		t.Errorf("confirm() = %v; want no obstacle", err)
	}

	s.namespacesFail = true
	if err := confirm(); err == nil || errors.Is(err, restore.ErrCalledOff) || errors.Is(err, restore.ErrSourceAlive) {
		t.Errorf("with a read error, confirm() = %v; want an error that keeps the download", err)
	}

	s.namespacesFail, s.namespaceSays = false, "off"
	if err := confirm(); !errors.Is(err, restore.ErrCalledOff) {
		t.Errorf("after opting out, confirm() = %v; want it called off", err)
	}
}
