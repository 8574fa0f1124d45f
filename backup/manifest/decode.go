package manifest

import (
	"bytes"
	"errors"
	"fmt"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/cbor"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/util/json"
	"k8s.io/client-go/kubernetes/scheme"

	"kineshim/k3s/k3sdata"
)

// The prefixes of stored values. JSON has none.
const protobufPrefix, cborPrefix, encryptedPrefix = "k8s\x00", "\xd9\xd9\xf7", "k8s:enc:"

var errNotAnObject = errors.New("the value is not a Kubernetes object")

// encryptedError describes a value that the API server has encrypted at rest.
type encryptedError struct{ provider string }

func (e encryptedError) Error() string {
	return fmt.Sprintf("Kubernetes has encrypted the value (Secrets encryption at rest; provider %.40q)", e.provider)
}

// decode decodes a value as the API server stores it.
func decode(value []byte) (*unstructured.Unstructured, error) {
	u := &unstructured.Unstructured{}
	switch {
	case bytes.HasPrefix(value, []byte(encryptedPrefix)):
		// PROVIDER:VERSION:KEY:DATA follows. The key's name is left out, because both it and the data may
		// contain colons.
		provider, _, _ := bytes.Cut(value[len(encryptedPrefix):], []byte(":"))
		return nil, encryptedError{string(provider)}
	case k3sdata.IsCompressed(value):
		return nil, k3sdata.ErrCompressed
	case bytes.HasPrefix(value, []byte(protobufPrefix)):
		typed, gvk, err := protobuf.NewSerializer(scheme.Scheme, scheme.Scheme).Decode(value, nil, nil)
		if err == nil {
			u.Object, err = runtime.DefaultUnstructuredConverter.ToUnstructured(typed)
		}
		if err != nil {
			return nil, fmt.Errorf("decode protobuf: %w", err)
		}
		u.SetGroupVersionKind(*gvk)
	case bytes.HasPrefix(value, []byte(cborPrefix)):
		if _, _, err := cbor.NewSerializer(scheme.Scheme, scheme.Scheme).Decode(value, nil, u); err != nil {
			return nil, fmt.Errorf("decode CBOR: %w", err)
		}
	case json.Unmarshal(value, &u.Object) != nil:
		return nil, errNotAnObject
	}
	if u.GetAPIVersion() == "" || u.GetKind() == "" || u.GetName() == "" {
		return nil, errNotAnObject
	}
	return u, nil
}
