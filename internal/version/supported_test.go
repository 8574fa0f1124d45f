package version

import "testing"

func TestIsTooOld(t *testing.T) {
	for _, reported := range []string{"", "dev", "0c863f4", "5280d9ed-dirty", "v0.2.0", "0.6.0", "0.6.1+dirty",
		"0.7.0-dev.20270105043837+0123abcd"} {
		if !IsTooOld(reported) {
			t.Errorf("IsTooOld(%q) = false; want true", reported)
		}
	}
	for _, reported := range []string{Oldest, Version, "0.7.0+dirty", "0.7.1", "0.8.0-dev", "0.10.0", "1.0.0", "nightly"} {
		if IsTooOld(reported) {
			t.Errorf("IsTooOld(%q) = true; want false", reported)
		}
	}
}
