package kinedb

import (
	"strings"
	"testing"
)

// The name under which a source is printed never has its password.
func FuzzAddress(f *testing.F) {
	f.Add("p@ss/w?r#d%", "db:5432/k3s?sslmode=require")
	f.Add("", "tcp(db:3306)/k3s")

	f.Fuzz(func(t *testing.T, password, server string) {
		_, _ = MySQLName("k3s:"+password+"@"+server, false)
		_, _ = PostgresName("postgres://k3s:" + password + "@" + server)

		const secret = "Secret"
		if got, _ := PostgresName("postgres://k3s:" + password + secret + "@db/k3s"); strings.Contains(got, secret) {
			t.Errorf("PostgresName() = %q, want no password", got)
		}
	})
}
