package k3sdata

import (
	"bytes"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// compressedPrefix starts a frame of k8s.io/apiserver/pkg/storage/value/compression, since Kubernetes 1.38.
const compressedPrefix = "\x00k8s"

// ErrCompressed is why a compressed object can't be read.
var ErrCompressed = errors.New("the API server has compressed it (--storage-compression-config)")

// UnreadableRemedy names the steps that make objects readable. They depend on whether any k3s runs.
const UnreadableRemedy = `follow "Compressed objects" in docs/set-up/k3s.md`

// IsCompressed reports whether Kubernetes has compressed a stored value. Encryption hides that.
func IsCompressed(value []byte) bool { return bytes.HasPrefix(value, []byte(compressedPrefix)) }

// checkReadable returns why a stored built-in object can't be decoded.
func checkReadable(key string, value []byte) error {
	if IsCompressed(value) {
		return fmt.Errorf("decode %s: %w; %s", key, ErrCompressed, UnreadableRemedy)
	}

	encoded := object(value)
	if encoded == nil || !encoded.each(func(protowire.Number, message, message) {}) {
		return fmt.Errorf("decode %s: it is encrypted, or isn't protobuf; %s", key, UnreadableRemedy)
	}
	return nil
}
