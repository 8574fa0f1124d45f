package watchcheck

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Value returns what an attempt with that nonce stores: the nonce and padding derived from it, size
// bytes in total, or more if the nonce needs it.
func Value(nonce string, size int) []byte {
	sum := sha256.Sum256([]byte(nonce))
	fill := hex.EncodeToString(sum[:])
	head := nonce + "\n"
	missing := max(0, size-len(head))
	return []byte(head + strings.Repeat(fill, missing/len(fill)+1)[:missing])
}

// StateOf returns the state of a key in a response, which may not contain it. Of a value that Value
// generated, it keeps only the nonce. A value that is damaged stays as it is.
func StateOf(kv *mvccpb.KeyValue) KV {
	if kv == nil {
		return KV{}
	}
	value := string(kv.Value)
	if nonce, _, ok := strings.Cut(value, "\n"); ok && string(Value(nonce, len(value))) == value {
		value = nonce
	}
	return KV{Value: value, Create: kv.CreateRevision, Mod: kv.ModRevision, Version: kv.Version}
}
