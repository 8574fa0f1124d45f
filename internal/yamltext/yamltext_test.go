package yamltext

import (
	"strings"
	"testing"
)

func TestEncode_KeepsLongLines(t *testing.T) {
	long := strings.Repeat("word ", 40) + "end"
	got, err := Encode(map[string][]string{"a": {long}})
	if want := "a:\n  - " + long + "\n"; err != nil || string(got) != want {
		t.Errorf("Encode() = %q, %v; want %q", got, err, want)
	}
}
