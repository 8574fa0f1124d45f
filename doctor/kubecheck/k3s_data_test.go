package kubecheck

import (
	"os"
	"path/filepath"
	"testing"

	"kineshim/doctor/doctortest"
)

// The comparison with the datastore is tested in k3sdata, and in the site lab.
func TestK3sData_FindsIncompleteMigrations(t *testing.T) {
	const server, config = "var/lib/rancher/k3s/server/", "etc/rancher/k3s/config.yaml"
	const usesKineshim = "datastore-certfile: /var/lib/kineshim/clients/k3s.crt\n"
	for name, tc := range map[string]struct {
		files map[string]string
		want  []string
	}{
		"no k3s":   {},
		"migrated": {files: map[string]string{config: usesKineshim, server + "token": "x"}},
		"not migrated": {files: map[string]string{server + "db/state.db": ""},
			want: []string{"warn doesn't use kineshim // shimctl k3s migrate"}},
		"interrupted": {files: map[string]string{
			server + "db/kineshim/0001-leave/journal.json": `{"command": "leave", "phase": "saved", "etcd": true}`},
			want: []string{"FAIL has not finished // sudo shimctl k3s leave --to etcd"}},
		"default snapshots": {files: map[string]string{config: usesKineshim, server + "db/snapshots/one": ""},
			want: []string{"warn no longer takes scheduled or S3 snapshots // db/snapshots"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t)
			for name, text := range tc.files {
				path := filepath.Join(s.Root, name)
				if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			doctortest.Expect(t, s.CheckK3sData(t.Context()), tc.want...)
		})
	}
}
