package admin_test

import (
	"testing"

	"kineshim/postgres/pgfixture"
)

func TestMain(m *testing.M) { pgfixture.Main(m) }
