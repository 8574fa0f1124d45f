package bugreport

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"
)

func TestRedactor_RemovesKnownSecretsInEveryEncoding(t *testing.T) {
	const seed = 1
	random := rand.New(rand.NewPCG(seed, 0))
	punctuation := []rune(`"'\/:=&<% ä-`)
	for range 200 {
		secret := "Z"
		for range 2 + random.IntN(8) {
			secret += string(punctuation[random.IntN(len(punctuation))]) + "Z"
		}
		for _, file := range []string{secret + "\r\n", "plug=node1\npassword = " + secret} {
			r := newRedactor([]string{file}, "node: node1")
			document, _ := json.Marshal([]string{"node1", "got " + secret})
			log := fmt.Sprintf("node1 %s %q %s", secret, secret, url.QueryEscape(secret))
			for _, text := range []string{string(document), log} {
				got := r.file(text)
				if strings.Contains(got, "Z") || !strings.Contains(got, "node1") ||
					json.Valid([]byte(got)) != json.Valid([]byte(text)) {
					t.Fatalf("with the file %q, %s became %s", file, text, got)
				}
			}
		}
	}
}

func TestRedactor_RemovesUnknownSecretsByTheirForm(t *testing.T) {
	for _, line := range []string{
		"join kj1.PLANTED0123456789",
		"AGE-SECRET-KEY-1PLANTED0123456789",
		"K100123456789abcdef::server:PLANTED",
		"-----BEGIN EC PRIVATE KEY-----\nPLANTED\n-----END EC PRIVATE KEY-----",
		"sftp://backup:PLANTED@nas/dir",
		"https://example.net/send?key=PLANTED",
		`msg="the hook failed" output="a \" PLANTED"`,
		`{"msg":"the hook failed","output":"PLANTED"}`,
		`pg_restore: error: COPY failed: ERROR:  invalid input syntax for type integer: "PLANTED"`,
		"postgresql exited: 2026-01-01 00:00:00.000 UTC [7] wiki@wiki psql WARNING:  PLANTED",
	} {
		got := newRedactor(nil, "").file(line + "\nnext line")
		if strings.Contains(got, "PLANTED") || !strings.HasSuffix(got, "\nnext line") {
			t.Errorf("%s became %s", line, got)
		}
	}
}
