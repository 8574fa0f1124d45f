package k3sdata

import (
	"slices"
	"strings"
	"testing"

	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

// The server is healthy in each case, and has a key for Secrets, which a wrong diagnosis would "repair".
func TestDiagnose_WhatIsNotRecognizedIsNotWrong(t *testing.T) {
	const config, token = `{"secret": "a"}`, "servers"
	kv, root, ca := k3stest.Datastore(t), t.TempDir(), selfSigned(t)
	k3stest.WriteFiles(t, root, map[string]string{
		k3sconfig.DefaultFile:              "node-name: node1\ntoken: servers\nagent-token: agents\nsecrets-encryption: true",
		k3stest.ServerDir + ServerCAFile:   ca,
		k3stest.ServerDir + encryptionFile: config,
	})
	k, err := k3sconfig.Inspect(root)
	k3stest.Must(t, err)

	key, current := k3stest.Bootstrap(t, token, map[string]string{"ServerCA": ca, "EncryptionConfig": config})
	with := func(files map[string]string) []byte {
		_, sealed := k3stest.Bootstrap(t, token, files)
		return sealed
	}
	const configEntry = `"EncryptionConfig": {"Content": "eyJzZWNyZXQiOiAiYSJ9"}`
	for name, tc := range map[string]struct {
		keySuffix string
		value     []byte
		unknown   bool
	}{
		"no cred/passwd":      {value: current},
		"another cred/passwd": {value: with(map[string]string{"PasswdFile": "node=agents", "EncryptionConfig": config})},
		"a renamed key file":  {value: with(map[string]string{"ServerCA": ca, "Encryption": config})},
		"a renamed CA":        {value: with(map[string]string{"CA": ca, "EncryptionConfig": config})},
		"an entry of its own": {value: k3stest.Seal(t, token, `{"Version": 2, `+configEntry+`}`)},
		"all renamed":         {value: with(map[string]string{"tls/server-ca.crt": ca}), unknown: true},
		"a renamed field":     {value: k3stest.Seal(t, token, `{"ServerCA": {"Data": ""}}`), unknown: true},
		"not JSON":            {value: k3stest.Seal(t, token, "\x1f\x8b"), unknown: true},
		"a prefix":            {value: slices.Concat([]byte("sha256:"), current), unknown: true},
		"no salt":             {value: []byte("AAAA"), unknown: true},
		"a longer token hash": {value: current, keySuffix: "0123", unknown: true},
	} {
		k3stest.Store(t, kv, map[string][]byte{
			key + tc.keySuffix: tc.value, rootCAKey: withData("ca.crt", ca),
			systemSecretPrefix + servingSecret: withData("tls.crt", ca),
		})
		d, err := Diagnose(t.Context(), kv, k)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if len(d.Problems()) > 0 || d.NeedsRestart() || d.Tokens != k.Configured || d.Unknown != tc.unknown {
			t.Errorf("%s: Diagnose() = %+v; want no problem, and Unknown %t", name, d, tc.unknown)
		}
		k3stest.Must(t, Set(t.Context(), kv, key+tc.keySuffix, nil))
	}
}

func TestBootstrap_StillFindsDamageAndOtherTokens(t *testing.T) {
	key, sealed := k3stest.Bootstrap(t, "old", map[string]string{"ServerCA": "ca"})
	var damaged, newFormat Cluster
	damaged.Add(key, sealed[1:], 1)
	newFormat.Add(key, slices.Concat([]byte("sha256:"), sealed), 1)

	if _, err := damaged.Bootstrap("old"); err == nil || !strings.Contains(err.Error(), "damaged") {
		t.Errorf("with a damaged salt, Bootstrap() = %v", err)
	}
	if _, err := newFormat.Bootstrap("new"); err != ErrWrongToken {
		t.Errorf("with another token, Bootstrap() = %v; want %v", err, ErrWrongToken)
	}
}
