package k3sdata

import (
	"bytes"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// Kubernetes stores built-in objects as this prefix and a runtime.Unknown, in protobuf.
const objectPrefix = "k8s\x00"

// Field numbers, from Kubernetes' generated.proto files.
const (
	unknownRaw       = 2
	objectMetadata   = 1
	metaUID          = 5
	metaLabels       = 11
	metaAnnotations  = 12
	metaFinalizers   = 14
	entryKey         = 1
	entryValue       = 2
	objectData       = 2 // of a Secret or a ConfigMap
	nodeStatus       = 3
	statusConditions = 4 // each starts with a type and a status, numbered like a map's entry
	statusAddresses  = 5 // each has a type and an address, numbered like a map's entry
)

// What k3s's embedded etcd puts on Nodes. No other k3s removes them.
const (
	etcdFinalizer        = "wrangler.cattle.io/managed-etcd-controller"
	etcdRoleLabel        = "node-role.kubernetes.io/etcd"
	etcdAnnotationPrefix = "etcd.k3s.cattle.io/"
)

// message is an encoded protobuf message. A malformed, compressed or encrypted one has no fields.
type message []byte

// object returns the object in a stored value.
func object(value []byte) message {
	if envelope, ok := bytes.CutPrefix(value, []byte(objectPrefix)); ok {
		return message(envelope).first(unknownRaw)
	}
	return nil
}

// each visits the fields. content is nil unless the field is a string or a message. It reports
// whether the message is well formed.
func (m message) each(visit func(number protowire.Number, whole, content message)) bool {
	for len(m) > 0 {
		number, kind, size := protowire.ConsumeField(m)
		if size < 0 {
			return false
		}
		var content []byte
		if kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(m)
			content, _ = protowire.ConsumeBytes(m[tag:])
		}
		visit(number, m[:size], content)
		m = m[size:]
	}
	return true
}

func (m message) first(field protowire.Number) (found message) {
	m.each(func(number protowire.Number, _, content message) {
		if number == field && found == nil {
			found = content
		}
	})
	return found
}

// entries returns a map field, or a list of pairs.
func (m message) entries(field protowire.Number) map[string][]string {
	all := map[string][]string{}
	m.each(func(number protowire.Number, _, entry message) {
		if number == field {
			key := string(entry.first(entryKey))
			all[key] = append(all[key], string(entry.first(entryValue)))
		}
	})
	return all
}

// dataOf returns an item of a stored Secret or ConfigMap; "" if it is missing or unreadable.
func dataOf(value []byte, item string) string {
	return strings.Join(object(value).entries(objectData)[item], "")
}

// without returns the message without those fields of the nested message at path that drop selects.
// All other bytes are kept.
func (m message) without(path []protowire.Number, drop func(protowire.Number, message) bool) message {
	var kept message
	wellFormed := m.each(func(number protowire.Number, whole, content message) {
		switch {
		case len(path) > 0 && number == path[0] && content != nil:
			kept = protowire.AppendBytes(protowire.AppendTag(kept, number, protowire.BytesType),
				content.without(path[1:], drop))
		case len(path) > 0 || !drop(number, content):
			kept = append(kept, whole...)
		}
	})
	if !wellFormed {
		return m
	}
	return kept
}

// withoutFields returns a stored object without the fields of one of its parts that drop selects.
func withoutFields(value []byte, part protowire.Number, drop func(protowire.Number, message) bool) []byte {
	envelope, ok := bytes.CutPrefix(value, []byte(objectPrefix))
	if !ok {
		return value
	}
	return slices.Concat([]byte(objectPrefix), message(envelope).without([]protowire.Number{unknownRaw, part}, drop))
}

// withoutEtcdMarks returns a stored Node without embedded etcd's finalizer, role and annotations.
func withoutEtcdMarks(value []byte) []byte {
	return withoutFields(value, objectMetadata, func(number protowire.Number, content message) bool {
		key := string(content.first(entryKey))
		return number == metaFinalizers && string(content) == etcdFinalizer ||
			number == metaLabels && key == etcdRoleLabel ||
			number == metaAnnotations && strings.HasPrefix(key, etcdAnnotationPrefix)
	})
}

// withoutAddresses returns a stored Node without status.addresses.
func withoutAddresses(value []byte) []byte {
	return withoutFields(value, nodeStatus, func(n protowire.Number, _ message) bool { return n == statusAddresses })
}
