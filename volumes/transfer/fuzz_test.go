package transfer

import (
	"encoding/json"
	"slices"
	"testing"
)

// Each server rewrites the request that it has read, which must not change its meaning.
func FuzzRequest(f *testing.F) {
	f.Add([]byte(`{"id":"1","asked":"2027-01-01T00:00:00Z","volumes":[{"name":"a","path":"/a"}],"final":true}`))
	f.Add([]byte(`{"id":"1","volumes":[null],"answer":{"updates":2,"snapshots":[{"id":"1f"}],"error":"full"}}`))

	f.Fuzz(func(t *testing.T, value []byte) {
		want, err := parse(value)
		if err != nil {
			return
		}
		written, err := json.Marshal(want)
		if err != nil {
			return // Go reads some time zones that it refuses to write
		}

		got, err := parse(written)
		if err != nil || got.pending() != want.pending() || !slices.Equal(got.Volumes, want.Volumes) {
			t.Errorf("parse(%s) = %+v, %v; want %+v", written, got, err, want)
		}
	})
}
