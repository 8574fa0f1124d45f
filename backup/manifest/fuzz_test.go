package manifest

import (
	"io"
	"testing"
)

// Any stored value is printed or refused, without a panic.
func FuzzStoredObject(f *testing.F) {
	f.Add("/registry/services/specs/shop/a", []byte(`{"apiVersion":"v1","kind":"Service",`+
		`"metadata":{"name":"a","ownerReferences":[{"uid":"1"}]},"spec":{"ports":[{"nodePort":1}]}}`))
	f.Add("/registry/apiextensions.k8s.io/customresourcedefinitions/a",
		[]byte(`{"apiVersion":"apiextensions.k8s.io/v1beta1","kind":"CustomResourceDefinition",`+
			`"metadata":{"name":"a"},"spec":{"validation":{},"versions":[{},null],"conversion":{}}}`))
	f.Add("/registry/pods/shop/a", []byte(protobufPrefix+"\n\x09\n\x02v1\x12\x03Pod\x12\x05\n\x03\n\x01a"))
	f.Add("/registry/pods/shop/a", []byte(cborPrefix+"\xa3japiVersionbv1dkindcPodhmetadata\xa1dnameaa"))
	f.Add("/registry/secrets/shop/a", []byte(encryptedPrefix+"aescbc:v1:key:data"))

	f.Fuzz(func(t *testing.T, key string, value []byte) {
		for _, args := range [][]string{nil, {key}, {"pod", "service/a", "crd/a"}} {
			s, err := Select(args, "shop")
			if err == nil && s.Wants(key) {
				s.Add(key, value)
				_ = s.Write(io.Discard, io.Discard)
			}
		}
	})
}
