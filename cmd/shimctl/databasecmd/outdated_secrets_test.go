package databasecmd

import (
	"context"
	"strings"
	"testing"

	"kineshim/proto"
	"kineshim/testkit/k3stest"
)

func (f *fakeDatabases) Login(context.Context, *proto.DatabaseRequest) (*proto.DatabaseLogin, error) {
	return &proto.DatabaseLogin{Host: "192.0.2.51", Port: "5432"}, nil
}

func TestList_NamesOnlyOutdatedSecrets(t *testing.T) {
	const update = "sudo shimctl database create wiki --secret web/db\n"
	for _, c := range []struct {
		database, host string
		want           bool
	}{
		{"wiki", "192.0.2.50", true}, {"wiki", "192.0.2.51", false}, {"wiki", "db.example", false},
		{"shop", "192.0.2.50", false}, {"", "192.0.2.50", false},
	} {
		metadata := append(k3stest.Field(1, []byte("db")), k3stest.Field(3, []byte("web"))...)
		metadata = append(metadata, k3stest.Pair(12, databaseAnnotation, c.database)...)
		var f fakeDatabases
		f.store.Set("/registry/secrets/web/db",
			string(k3stest.Object(metadata, k3stest.Pair(2, "host", c.host), k3stest.Pair(2, "port", "5432"))))

		got := f.run(t, "", "list").Stderr
		if strings.HasSuffix(got, update) != c.want || (got != "") != c.want {
			t.Errorf("%s at %s: got %q; want advice: %t", c.database, c.host, got, c.want)
		}
	}
}
