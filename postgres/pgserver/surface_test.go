package pgserver_test

import (
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/statedir"
	"kineshim/testkit/surface"
)

func TestReleasesAreKept(t *testing.T) {
	surface.Stored.Check(t, "postgres", surface.JSON[statedir.DataMarker]("data.json"),
		surface.JSON[postgres.Promotion]("promotion.json"), surface.JSON[statedir.Damage]("damaged.json"))
}
