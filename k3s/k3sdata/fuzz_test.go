package k3sdata

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

// Editing a stored Node keeps its identity.
func FuzzStoredNode(f *testing.F) {
	wrap := func(number protowire.Number, parts ...[]byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), slices.Concat(parts...))
	}
	args := wrap(entryValue, []byte(`["server","--disable","traefik","--node-ip=::1"]`))
	f.Add(slices.Concat(wrap(metaUID, []byte("1")), wrap(metaFinalizers, []byte(etcdFinalizer)),
		wrap(metaAnnotations, wrap(entryKey, []byte(argsAnnotation)), args)), wrap(nodeStatus, wrap(statusAddresses)))

	f.Fuzz(func(t *testing.T, metadata, rest []byte) {
		node := append([]byte(objectPrefix), wrap(unknownRaw, wrap(objectMetadata, metadata), rest)...)
		flagsOf(node).Differences(nil)
		dataOf(node, "hash")

		edited := withoutAddresses(withoutEtcdMarks(node))
		got, want := object(edited).first(objectMetadata).first(metaUID), message(metadata).first(metaUID)
		if !bytes.Equal(got, want) {
			t.Errorf("the edited Node has the UID %q, want %q", got, want)
		}
	})
}
