package databasecmd

import (
	"context"
	"strings"
	"testing"

	"kineshim/databases/appsecret"
	"kineshim/proto"
	"kineshim/testkit/k3stest"
)

func (f *fakeDatabases) Login(context.Context, *proto.DatabaseRequest) (*proto.DatabaseLogin, error) {
	if f.login != nil {
		return f.login, nil
	}
	return &proto.DatabaseLogin{Host: "192.0.2.51", Port: "5432"}, nil
}

// recordKey is where create records that it has written the Secret web/db.
const recordKey = "/kineshim/databases/secrets/web/db"

func TestList_NamesOnlyOutdatedSecrets(t *testing.T) {
	const update = "sudo shimctl database create wiki --secret web/db\n"
	vips := []*proto.VipState{{Address: "192.0.2.51"}, {Address: "192.0.2.52"}}
	for _, c := range []struct {
		database, host string
		vips           []*proto.VipState
		want           bool
	}{
		{"wiki", "192.0.2.50", vips, true},
		{"wiki", "192.0.2.50", []*proto.VipState{{Address: "192.0.2.50"}}, true}, // this node lags behind the primary
		{"wiki", "192.0.2.50", nil, false},
		{"wiki", "192.0.2.51", vips, false},
		{"wiki", "192.0.2.52", vips, false},
		{"wiki", "db.example", vips, false},
		{"shop", "192.0.2.50", vips, false},
		{"", "192.0.2.50", vips, false},
	} {
		metadata := append(k3stest.Field(1, []byte("db")), k3stest.Field(3, []byte("web"))...)
		metadata = append(metadata, k3stest.Pair(12, appsecret.Annotation, c.database)...)
		f := fakeDatabases{vips: c.vips}
		f.store.Set(recordKey, c.database+" ")
		f.store.Set("/registry/secrets/web/db",
			string(k3stest.Object(metadata, k3stest.Pair(2, "host", c.host), k3stest.Pair(2, "port", "5432"))))

		got := f.run(t, "", "list").Stderr
		if strings.HasSuffix(got, update) != c.want || (got != "") != c.want {
			t.Errorf("%s at %s: got %q; want advice: %t", c.database, c.host, got, c.want)
		}
	}
}

func TestList_NamesSecretsWithAnOldPassword(t *testing.T) {
	metadata := append(k3stest.Field(1, []byte("db")), k3stest.Field(3, []byte("web"))...)
	metadata = append(metadata, k3stest.Pair(12, appsecret.Annotation, "wiki")...)

	for password, want := range map[string]bool{"first": false, "second": true, "": false} {
		f := fakeDatabases{login: &proto.DatabaseLogin{Password: []byte(password)}}
		f.store.Set(recordKey, "wiki ")
		f.store.Set("/registry/secrets/web/db", string(k3stest.Object(metadata, k3stest.Pair(2, "password", "first"))))

		if got := f.run(t, "", "list").Stderr; strings.Contains(got, "--secret web/db") != want {
			t.Errorf("with the password %q: got %q; want advice: %t", password, got, want)
		}
	}
}

func TestList_AdvisesNoCommandThatGivesThePasswordToAStranger(t *testing.T) {
	const uidField = 5
	metadata := append(k3stest.Field(1, []byte("db")), k3stest.Field(3, []byte("web"))...)
	metadata = append(metadata, k3stest.Field(uidField, []byte("new"))...)
	metadata = append(metadata, k3stest.Pair(12, appsecret.Annotation, "wiki")...)

	for _, c := range []struct {
		name, record, password, stored string
		want                           bool
	}{
		{"written by root", "wiki new", "old", "current", true},
		{"has the password already", "", "current", "current", true},
		{"forged", "", "guess", "current", false},
		{"forged while only a hash is stored", "", "", "", false},
		{"deleted, and created again", "wiki old", "old", "current", false},
		{"written for another database", "shop new", "of-shop", "current", false},
	} {
		login := &proto.DatabaseLogin{Host: "192.0.2.51", Password: []byte(c.stored)}
		f := fakeDatabases{login: login, vips: []*proto.VipState{{Address: login.Host}}}
		f.store.Set("/registry/secrets/web/db", string(k3stest.Object(metadata,
			k3stest.Pair(2, "password", c.password), k3stest.Pair(2, "host", "192.0.2.50"))))
		if c.record != "" {
			f.store.Set(recordKey, c.record)
		}

		got := f.run(t, "", "list").Stderr
		if !strings.Contains(got, "web/db") || strings.Contains(got, "--secret") != c.want {
			t.Errorf("%s: got %q; want the Secret's name, and a command: %t", c.name, got, c.want)
		}
	}
}
