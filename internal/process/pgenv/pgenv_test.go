package pgenv

import (
	"os"
	"slices"
	"testing"
)

func TestHide_KeepsVariablesOnlyForUsers(t *testing.T) {
	t.Setenv("PGOPTIONS", "-c role=clerk")
	Hide()

	if got, isSet := os.LookupEnv("PGOPTIONS"); isSet {
		t.Errorf("PGOPTIONS = %q, want it unset", got)
	}

	got, _ := Reveal(func(name string) (string, error) { return os.Getenv(name), nil }, "PGOPTIONS")
	if after, want := os.Getenv("PGOPTIONS"), "-c role=clerk"; got != want || after != "" {
		t.Errorf("PGOPTIONS = %q within Reveal and %q after it; want %q and nothing", got, after, want)
	}

	if want := "PGOPTIONS=-c role=clerk"; !slices.Contains(Environ(), want) {
		t.Errorf("Environ() lacks %q", want)
	}
}
