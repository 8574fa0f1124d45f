package s3store

import (
	"strings"
	"testing"
)

func FuzzCredentials(f *testing.F) {
	for _, seed := range []string{"a:b", "a\r\nb", "[default]\naws_access_key_id = 'a'\nexport SECRET_KEY=\"b\" # c"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		got, err := parseKeys(file)
		usable := got.access != "" && got.secret != "" && !strings.ContainsAny(got.access, " \r\n")
		if err == nil && !usable {
			t.Errorf("parseKeys() = %+v, want two keys that fit into a header, or an error", got)
		}
	})
}
