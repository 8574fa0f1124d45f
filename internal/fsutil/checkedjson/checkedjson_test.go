package checkedjson

import (
	"bytes"
	"encoding/json"
	"testing"
)

type object struct {
	Name  string `json:"name"`
	Count int    `json:"count"`
}

var want = object{"a <b>", 1234}

func TestUnmarshal_NoFlippedBitChangesTheValue(t *testing.T) {
	b, _ := json.MarshalIndent(want, "", "  ")
	b = Seal(b)
	for bit := range 8 * len(b) {
		flipped := bytes.Clone(b)
		flipped[bit/8] ^= 1 << (bit % 8)
		var got object
		if err := Unmarshal(flipped, &got); err == nil && got != want {
			t.Errorf("accepted %s", flipped)
		}
	}
}

func TestSeal_IsCompatibleWithOlderVersions(t *testing.T) {
	plain, _ := json.Marshal(want)
	embedded, _ := json.MarshalIndent(json.RawMessage(Seal(plain)), "\t", " ")
	for _, b := range [][]byte{plain, Seal(plain), Seal(Seal(plain)), embedded} {
		for _, unmarshal := range []func([]byte, any) error{Unmarshal, json.Unmarshal} {
			var got object
			if err := unmarshal(b, &got); err != nil || got != want {
				t.Errorf("%s: %+v, %v", b, got, err)
			}
		}
	}
	for _, other := range []string{"{}", "[1]", ""} {
		if got := Seal([]byte(other)); string(got) != other {
			t.Errorf("%q became %q", other, got)
		}
	}
}
