package appsecret

import (
	"net"
	"net/url"
	"strings"

	"kineshim/proto"
)

// Credentials returns the keys of CloudNativePG's Secret for an application.
func Credentials(l *proto.DatabaseLogin) map[string]string {
	password := string(l.Password)
	uri := url.URL{Scheme: "postgresql", Host: net.JoinHostPort(l.Host, l.Port), Path: l.Name}
	jdbcQuery := url.Values{"user": {l.User}, "password": {password}}
	jdbc := "jdbc:" + uri.String() + "?"
	if mode := SSLMode(l); mode != "" {
		jdbcQuery.Set("sslmode", mode)
		uri.RawQuery = "sslmode=" + mode
	}
	jdbc += jdbcQuery.Encode()
	uri.User = url.UserPassword(l.User, password)

	escape := strings.NewReplacer(`\`, `\\`, `:`, `\:`).Replace
	return map[string]string{
		"username": l.User, "user": l.User, "password": password, "host": l.Host, "port": l.Port, "dbname": l.Name,
		"uri": uri.String(), "fqdn-uri": uri.String(), "jdbc-uri": jdbc, "fqdn-jdbc-uri": jdbc,
		"pgpass": strings.Join([]string{escape(l.Host), l.Port, l.Name, l.User, escape(password)}, ":") + "\n",
	}
}

// SSLMode is "" with automatic TLS: most drivers then encrypt, and node-postgres, which would verify the
// certificate in any mode but disable, still connects.
func SSLMode(l *proto.DatabaseLogin) string {
	switch {
	case l.AutomaticTls:
		return ""
	case l.Tls:
		return "require"
	}
	return "disable"
}
