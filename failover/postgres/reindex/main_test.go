package reindex_test

import (
	"testing"

	"kineshim/failover/postgres/pgfixture"
)

func TestMain(m *testing.M) { pgfixture.Main(m) }
