// Package manifest selects Kubernetes objects among a datastore's keys, and prints them for kubectl
// apply. It links all of Kubernetes' API types, so only shimctl may import it.
package manifest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Selection collects the values that an operator has asked for. It isn't safe for concurrent use.
type Selection struct {
	selectors []*selector
	// namespace is set if all of it is selected. There are no selectors then.
	namespace string

	entries []entry
	// omitted counts the namespace's objects that are left out, by reason.
	omitted map[string]int
}

// entry is a selected key. It has the value if that can't be decoded.
type entry struct {
	Object
	value []byte
	// raw means that it was selected by its key.
	raw bool
}

// selector is one argument.
type selector struct {
	arg     string
	matched bool
	// key is set for a raw key, and nothing else then.
	key  string
	kind kind
	// An object in a namespace must have this namespace and name; any name if that is "". An object
	// without a namespace must have clusterName.
	namespace, name, clusterName string
}

// Select parses arguments: KIND/NAMESPACE/NAME, KIND/NAME for a kind without namespaces,
// KIND/NAMESPACE for all objects of a kind there, or a key that starts with a slash. With a
// namespace, they are KIND/NAME or KIND, as for kubectl -n. A namespace without arguments selects
// everything in it.
func Select(args []string, namespace string) (*Selection, error) {
	s := &Selection{omitted: map[string]int{}}
	switch {
	case strings.Contains(namespace, "/"):
		return nil, fmt.Errorf("%q is not the name of a namespace", namespace)
	case len(args) == 0 && namespace == "":
		return nil, errors.New("name an object, such as configmap/NAMESPACE/NAME, a key, or a --namespace")
	case len(args) == 0:
		s.namespace = namespace
	}
	for _, arg := range args {
		sel, err := parseSelector(arg, namespace)
		if err != nil {
			return nil, err
		}
		s.selectors = append(s.selectors, sel)
	}
	return s, nil
}

func parseSelector(arg, namespace string) (*selector, error) {
	if strings.HasPrefix(arg, "/") {
		return &selector{arg: arg, key: arg}, nil
	}
	parts := strings.Split(arg, "/")
	s := &selector{arg: arg, kind: parseKind(parts[0]), namespace: namespace}
	switch {
	case len(parts) > 3 || slices.Contains(parts, "") || len(parts) == 1 && namespace == "":
		return nil, fmt.Errorf("%q: write KIND/NAMESPACE/NAME, KIND/NAMESPACE, KIND/NAME, or a key that starts with /", arg)
	case len(parts) == 3 && namespace != "" && namespace != parts[1]:
		return nil, fmt.Errorf("%q is not in the namespace %q: leave out --namespace", arg, namespace)
	case len(parts) == 3:
		s.namespace, s.name = parts[1], parts[2]
	case len(parts) == 2 && namespace != "":
		s.name, s.clusterName = parts[1], parts[1]
	case len(parts) == 2: // the key shows whether the kind has namespaces
		s.namespace, s.clusterName = parts[1], parts[1]
	}
	return s, nil
}

func (s *selector) wants(key string, r ref) bool {
	switch {
	case s.key != "":
		return key == s.key
	case r.name == "" || !s.kind.mayMatch(r):
		return false
	case r.namespace == "":
		return r.name == s.clusterName
	}
	return r.namespace == s.namespace && (s.name == "" || r.name == s.name)
}

func (s *selector) selects(o Object) bool {
	return s.wants(o.key, o.ref) && (s.key != "" || s.kind.matches(o.ref, o.object))
}

// Names reports whether an argument selects the object.
func (s *Selection) Names(o Object) bool {
	return slices.ContainsFunc(s.selectors, func(sel *selector) bool { return sel.selects(o) })
}

// Wants reports whether Add needs the key's value.
func (s *Selection) Wants(key string) bool {
	r := parseKey(key)
	if s.namespace != "" {
		return r.namespace == s.namespace || r == ref{resource: "namespaces", name: s.namespace}
	}
	return slices.ContainsFunc(s.selectors, func(sel *selector) bool { return sel.wants(key, r) })
}

// Add takes a key that Wants has accepted. The caller may reuse the value afterwards.
func (s *Selection) Add(key string, value []byte) {
	if why := omittedByKey(parseKey(key)); s.namespace != "" && why != "" {
		s.omitted[why]++
		return
	}
	e := entry{Object: Decode(key, value)}
	if e.object == nil {
		e.value = bytes.Clone(value)
	}
	selected := s.namespace != ""
	for _, sel := range s.selectors {
		if sel.selects(e.Object) {
			selected, sel.matched, e.raw = true, true, e.raw || sel.key != ""
		}
	}
	if selected {
		s.entries = append(s.entries, e)
	}
}
