package config

import (
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A new key that names a file must say whether that is a secret.
func TestTraits_CoverEachFileAndOnlyKeysThatExist(t *testing.T) {
	all := append(keys(reflect.TypeFor[Node](), ""), keys(reflect.TypeFor[Witness](), "")...)
	listed := map[string]traits{}
	for _, row := range keyTraits {
		key := strings.NewReplacer("fence.*", "fence.NAME", ".*", "").Replace(row.pattern)
		if listed[key] = row.traits; !slices.ContainsFunc(all, func(k string) bool { return Under(k, key) }) {
			t.Errorf("there is no key %s", row.pattern)
		}
	}
	for _, key := range all {
		if regexp.MustCompile(`(_file|\.command|\.hook)$`).MatchString(key) != (listed[key]&anyFile != 0) {
			t.Errorf("%s: its name and its traits disagree on whether it is a file", key)
		}
	}
}

func TestFiles_KnowTheBackupsSecrets(t *testing.T) {
	n := Node{Backup: Backup{CredentialsFile: "/s3", CAFile: "/ca", K3sTokenFile: "/token"}, BackupKeyFile: "/key",
		Workloads: Workloads{Fence: map[string]Fence{"node1.lan": {Command: []string{"/agent", "x"}, OptionsFile: "/plug"}}}}
	var secrets []string
	for _, f := range n.Files() {
		if f.NeedsPrivacyCheck() {
			secrets = append(secrets, f.Path)
		}
	}
	if got := strings.Join(secrets, " "); got != "/plug /s3 /token /key" || len(n.Files()) != 6 {
		t.Errorf("the secrets are %s, of %v", got, n.Files())
	}
}
