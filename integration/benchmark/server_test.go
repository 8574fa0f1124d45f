package benchmark

import (
	"testing"
	"time"

	"kineshim/kineshim/native"
	"kineshim/testkit/enginehost"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/testenv"
)

func TestServer_KeysAndEvents(t *testing.T) {
	testenv.Slow(t, "starts PostgreSQL")
	pgtest.Require(t)
	host, err := enginehost.Start(enginehost.Options{Engine: native.Factory(native.Config{})})
	if err != nil {
		t.Fatal(err)
	}
	defer host.Close()
	server, err := Dial(host.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	kv, first := server.KV(0), Key{Name: "/registry/a"}
	for range 2 { // a create and an update
		if err := first.Put(t.Context(), kv, RandomValue(10)); err != nil {
			t.Fatal(err)
		}
	}
	forgotten, stale := Key{Name: first.Name}, first
	if done, err := forgotten.TryPut(t.Context(), kv, nil); done || err != nil || forgotten != first {
		t.Errorf("a create of a key that exists: %t, %v, %+v", done, err, forgotten)
	}
	if err := first.Put(t.Context(), kv, nil); err != nil {
		t.Fatal(err)
	}
	if err := stale.Put(t.Context(), kv, nil); err == nil || stale != first {
		t.Errorf("a compare with an old revision: %v, %+v", err, stale)
	}
	if err := (&Key{Name: first.Name}).Put(t.Context(), kv, nil); err != nil {
		t.Errorf("after an unknown outcome: %v", err)
	}
	events := Events{Writes: server, Watches: server, Prefix: "/registry/b/", PerSecond: 100, ValueBytes: 10,
		Window: 300 * time.Millisecond}
	if r := events.Run(t.Context()); r.Operations == 0 || len(r.Latencies) != Watchers*int(r.Operations) || r.Errors > 0 {
		t.Errorf("%v writes, %d events, %d errors: %s", r.Operations, len(r.Latencies), r.Errors, r.FirstError)
	}
}
