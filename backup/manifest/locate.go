package manifest

// Locate returns what a key says about its object. group is "" for most built-in resources, and resource is ""
// for a key that isn't Kubernetes'.
func Locate(key string) (group, resource, namespace string) {
	r := parseKey(key)
	return r.group, r.resource, r.namespace
}
