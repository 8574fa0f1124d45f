package sim

import (
	"testing"

	"kineshim/postgres/pgfixture"
	"kineshim/testkit/testenv"
)

func TestMain(m *testing.M) {
	testenv.MostlyGarbage()
	pgfixture.Main(m)
}
