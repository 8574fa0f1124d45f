package databases

import (
	"strings"
	"testing"

	"kineshim/postgres/pgfixture"
	pb "kineshim/proto"
)

func TestCreate_TLSIsAutomaticUntilPlainTextIsAccepted(t *testing.T) {
	f := newFixture(t)
	f.create(&pb.CreateDatabaseRequest{Name: "shop"})
	_, _, err := f.edit(f.ctx, func(s *section) error {
		s.PlainTextFrom = []string{"192.0.2.7/32"}
		return nil
	})
	pgfixture.Check(t, "set plain_text_from", err)

	for i, step := range []struct{ flag, automatic, warns bool }{
		{automatic: true}, {flag: true, warns: true}, {flag: true}, {},
	} {
		login, err := f.Create(f.ctx, &pb.CreateDatabaseRequest{Name: "shop", AcceptPlainText: step.flag})
		pgfixture.Check(t, "create shop", err)

		warns := strings.Contains(strings.Join(login.Notes, " "), "turned TLS off")
		if login.AutomaticTls != step.automatic || warns != step.warns || login.Tls {
			t.Errorf("step %d: got %v; want %+v", i, login, step)
		}
	}
}
