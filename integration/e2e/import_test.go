package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/kinedb"
	"kineshim/volumes"
	"kineshim/workloads/images"
)

// The test imports a k3s database, changes something, exports it, and checks the result.
func TestK3sData_ImportsAndExports(t *testing.T) {
	r := armed(t)
	const objects = 500
	rows := []snapshot.Row{{Key: "/registry/events/e", Value: []byte("e"), Create: 5, Mod: 5, Version: 1, Lease: 7},
		{Key: "/registry/namespaces/kube-system", Create: 6, Mod: 6, Version: 1}}
	for i := range objects {
		mod := int64(10 + i)
		rows = append(rows, snapshot.Row{Key: fmt.Sprintf("/registry/pods/%04d", i),
			Value: fmt.Appendf(nil, "\x00%d\xff", i), Create: mod, Mod: mod, Version: 1})
	}
	const big = "/registry/reports/big"
	rows = append(rows,
		snapshot.Row{Key: big, Value: make([]byte, 1_800_000), Create: 590, Mod: 590, Version: 1},
		snapshot.Row{Key: "/registry/reports/bigger", Value: make([]byte, 2_500_000), Create: 591, Mod: 591, Version: 1},
		snapshot.Row{Key: "/registry/reports/fits", Value: make([]byte, 1_500_000), Create: 592, Mod: 592, Version: 1})
	source := filepath.Join(t.TempDir(), "state.db")
	must(t, kinedb.WriteSQLite(t.Context(), source, &snapshot.Content{
		Header: snapshot.Header{Revision: 600}, Leases: []snapshot.Lease{{ID: 7, TTL: 3600, Remaining: time.Hour}},
		Rows: func(_ context.Context, yield func(snapshot.Row) error) error {
			for _, row := range rows {
				if err := yield(row); err != nil {
					return err
				}
			}
			return nil
		},
	}))
	shimctl := func(args ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		out, err := r.shimctl(ctx, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("shimctl %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return string(out)
	}
	namesLargeObjects := func(out string) {
		t.Helper()
		if !strings.Contains(out, `"`+big+`"`) || !strings.Contains(out, "/reports/bigger") ||
			strings.Contains(out, "/reports/fits") || !strings.Contains(out, "native.max_request_bytes to 3145728") {
			t.Error(out)
		}
	}
	namesLargeObjects(shimctl("import", "--dry-run", source))
	out := shimctl("import", "--replace", "--yes", source)
	if !strings.Contains(out, "Compared: all 505 keys match") || strings.Contains(out, "fixed amount") {
		t.Error(out)
	}
	namesLargeObjects(out)
	r.verify(t)
	r.create(t, cluster.B, "/registry/pods/new")

	result := filepath.Join(t.TempDir(), "state.db")
	_, err := r.clients[cluster.A].UserAdd(t.Context(), "calico", "secret")
	must(t, err)
	for _, args := range [][]string{{"export", result}, {"import", "--dry-run", r.ClientURL(cluster.A)}} {
		if out := shimctl(args...); !strings.Contains(out, "Not imported: users (1) and roles (0)") {
			t.Error(out)
		}
	}
	_, err = r.clients[cluster.A].UserDelete(t.Context(), "calico")
	must(t, err)
	c, closer, err := kinedb.OpenSQLite(t.Context(), result)
	must(t, err)
	defer closer.Close()
	got := map[string]snapshot.Row{}
	must(t, c.Rows(t.Context(), func(row snapshot.Row) error { got[row.Key] = row; return nil }))
	for _, want := range rows {
		if row, ok := got[want.Key]; !ok || string(row.Value) != string(want.Value) || row.Mod != want.Mod ||
			row.Create != want.Create {
			t.Fatalf("%q came back as %+v, %v", want.Key, row, ok)
		}
	}
	if len(got) != len(rows)+1 || got["/registry/pods/new"].Mod <= 600 || len(c.Leases) != 1 || c.Leases[0].TTL < 3000 {
		t.Errorf("%d keys, the new one %+v, leases %+v", len(got), got["/registry/pods/new"], c.Leases)
	}

	saved := filepath.Join(t.TempDir(), "today.snap")
	shimctl("snapshot", "save", saved)

	// Neither file has the switches, and both have a lease.
	switches := map[string]string{volumes.SettingKey: time.Now().UTC().Format(time.RFC3339), images.SettingKey: "on"}
	for key, value := range switches {
		_, err = r.clients[cluster.A].Put(t.Context(), key, value)
		must(t, err)
	}
	for _, args := range [][]string{
		{"import", source}, {"snapshot", "restore", "--keep-revision", saved}, {"snapshot", "restore", saved},
	} {
		out := shimctl(append(args, "--replace", "--yes")...)
		namesLargeObjects(out)
		if strings.Contains(out, "Warning: can't") {
			t.Errorf("%v printed %s; want no failed check", args, out)
		}

		for key, want := range switches {
			got, err := r.clients[cluster.A].Get(t.Context(), key)
			must(t, err)
			if len(got.Kvs) != 1 || string(got.Kvs[0].Value) != want || got.Kvs[0].Lease != 0 {
				t.Fatalf("after %v, %s = %v; want %q without a lease", args, key, got.Kvs, want)
			}
		}
	}

	// The switches share a revision, which both formats must accept.
	shimctl("export", filepath.Join(t.TempDir(), "state.db"))
	shimctl("snapshot", "save", saved)
	for key := range switches {
		_, err = r.clients[cluster.A].Delete(t.Context(), key)
		must(t, err)
	}

	r.create(t, cluster.B, "/registry/pods/restored")
	_, err = r.clients[cluster.A].Delete(t.Context(), "/registry/reports/", clientv3.WithPrefix())
	must(t, err)
}
