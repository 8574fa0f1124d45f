package rowname

import (
	"bytes"
	"strings"
	"testing"
)

// FuzzNames: each key has a name that the table accepts and from which the key is found again.
func FuzzNames(f *testing.F) {
	for _, key := range []string{"", "/registry/pods/a", CompactKey, CompactAPI, Compact,
		escapePrefix, "\xff", "a\x00b", strings.Repeat("k", 3000), "ä"} {
		f.Add(key, 630, true)
		f.Add(key, 0, false)
	}
	f.Fuzz(func(t *testing.T, key string, maxChars int, utf8 bool) {
		n := Naming{MaxChars: max(maxChars, 128) % 10_000, UTF8: utf8}
		name, escaped := n.Name(key)
		if name == Compact || len(name) > maxIndexedBytes || strings.ContainsRune(name, 0) {
			t.Fatalf("the name %q", name)
		}
		var stored []byte
		if escaped {
			stored = []byte(key)
			if stored == nil {
				stored = []byte{}
			}
		}
		if got := KeyOf([]byte(name), stored); got != key {
			t.Fatalf("%q became %q by %q", key, got, name)
		}
	})
}

// FuzzVersion: a version is decoded with its value, and anything else that is stored has none.
func FuzzVersion(f *testing.F) {
	f.Add([]byte("7|value"))
	f.Add([]byte("7"))
	f.Add([]byte("-1|x"))
	f.Fuzz(func(t *testing.T, stored []byte) {
		version, value := DecodeVersion(stored)
		if version < 0 {
			t.Fatalf("version %d", version)
		}
		v, again := DecodeVersion(EncodeVersion(version, value))
		if v != version || !bytes.Equal(again, value) {
			t.Fatalf("%d|%q became %d|%q", version, value, v, again)
		}
	})
}
