package manifest

import (
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Object is a key of the datastore, with its decoded value.
type Object struct {
	key string
	ref ref
	// object is nil if err isn't.
	object *unstructured.Unstructured
	err    error
}

// ParseKey returns an Object without a value. Its Name is "" unless the key is Kubernetes'.
func ParseKey(key string) Object { return Object{key: key, ref: parseKey(key)} }

// Decode returns an Object that has either its content or an error.
func Decode(key string, value []byte) Object {
	o := ParseKey(key)
	o.object, o.err = decode(value)
	return o
}

// Resource returns the plural name in the API's paths.
func (o Object) Resource() string { return o.ref.resource }

// Builtin is Resource, but returns "" for a custom one, which may have the same name.
func (o Object) Builtin() string { return o.ref.builtin() }

// Namespace returns "" for a kind without namespaces.
func (o Object) Namespace() string { return o.ref.namespace }

// Name returns the object's name.
func (o Object) Name() string { return o.ref.name }

// String returns KIND/NAME, as Select and kubectl accept it.
func (o Object) String() string {
	return schema.GroupResource{Group: o.ref.group, Resource: o.ref.resource}.String() + "/" + o.ref.name
}

// Stored returns the object as it was, or nil if Err isn't. The caller must not change it.
func (o Object) Stored() *unstructured.Unstructured { return o.object }

// Err says why the value can't be decoded.
func (o Object) Err() error { return o.err }

// Clean returns a copy of Stored from which a new instance can be created.
func (o Object) Clean() *unstructured.Unstructured {
	object := o.object.DeepCopy()
	clean(object)
	return object
}
