package workloads

import (
	"testing"

	"kineshim/testkit/testenv"
)

func TestMain(m *testing.M) {
	testenv.MostlyGarbage()
	m.Run()
	testenv.ShortenFileLog()
}
