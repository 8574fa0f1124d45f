package doctor

import (
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/doctor/finding"
)

func TestApplicationTLS_SaysHowToLeavePlainText(t *testing.T) {
	for keys, want := range map[string][]string{
		"":                            nil,
		"cert_file: /c, key_file: /k": nil,
		"accept_plain_text: true":     {"warn turns TLS off // remove accept_plain_text"},

		"cert_file: /c, key_file: /k, accept_plain_text: true": {"warn skip TLS // sslmode=require"},
	} {
		var f finding.Group
		newNode(t, "applications: {listen: [':5432'], "+keys+"}").checkApplicationTLS(&f)
		doctortest.Expect(t, f.All, want...)
	}
}
