package bytesize

import "testing"

func TestFormat_Units(t *testing.T) {
	for n, want := range map[uint64]string{0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 1_258_291: "1.2 MiB",
		5 << 40: "5.0 TiB", 1<<64 - 1: "16.0 EiB"} {
		if got := Format(n); got != want {
			t.Errorf("%d bytes: got %q, want %q", n, got, want)
		}
	}
}
