package databasecmd

import (
	"net/url"
	"strings"
	"testing"

	"kineshim/databases/appsecret"
	"kineshim/proto"
	"kineshim/testkit/k3stest"
)

func TestCredentials_StateSSLModeUnlessTLSIsAutomatic(t *testing.T) {
	for want, login := range map[string]*proto.DatabaseLogin{
		"": {AutomaticTls: true}, "require": {Tls: true}, "disable": {},
	} {
		login.Name, login.User, login.Host, login.Port = "shop", "clerk", "192.0.2.50", "5432"
		for _, key := range []string{"uri", "jdbc-uri"} {
			uri, err := url.Parse(strings.TrimPrefix(appsecret.Credentials(login)[key], "jdbc:"))
			k3stest.Must(t, err)
			if query := uri.Query(); query.Get("sslmode") != want || query.Has("sslmode") != (want != "") {
				t.Errorf("%s = %s; want sslmode %q", key, uri, want)
			}
		}
	}
}

func TestList_NamesSecretsFromBeforeAChangeOfPlainText(t *testing.T) {
	metadata := append(k3stest.Field(1, []byte("db")), k3stest.Field(3, []byte("web"))...)
	metadata = append(metadata, k3stest.Pair(12, appsecret.Annotation, "wiki")...)

	for _, c := range []struct {
		query           string
		automatic, want bool
	}{
		{"?sslmode=disable", true, true}, {"", true, false}, {"?sslmode=require", true, false},
		{"?sslmode=disable", false, false}, {"", false, true},
	} {
		f := fakeDatabases{login: &proto.DatabaseLogin{AutomaticTls: c.automatic}}
		f.store.Set(recordKey, "wiki ")
		secret := k3stest.Object(metadata, k3stest.Pair(2, "uri", "postgresql://192.0.2.50/wiki"+c.query))
		f.store.Set("/registry/secrets/web/db", string(secret))

		if got := f.run(t, "", "list").Stderr; strings.Contains(got, "--secret web/db") != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
