package restic

import (
	"strings"
	"testing"
)

func FuzzRestoreMessages(f *testing.F) {
	f.Add("ignoring error for /v/a: decrypting blob 1f failed: ciphertext verification failed\n" +
		"ignoring error for /v/b: link /x/a /x/b: no such file or directory\nFatal: There were 2 errors\n")
	f.Add("ignoring error for /v/a: UtimesNano: no such file or directory\nFatal: There were 1 errors\n")

	f.Fuzz(func(t *testing.T, stderr string) {
		namesDamage := strings.Contains(stderr, "verification failed") || strings.Contains(stderr, "nonce is invalid")
		for _, name := range damagedFiles(fileFailures(stderr)) {
			if !namesDamage || !strings.Contains(stderr, "/"+name+": ") {
				t.Errorf("got the damaged file %q, want only those that restic reports", name)
			}
		}
	})
}
