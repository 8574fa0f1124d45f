package transfer

import (
	"strings"

	"kineshim/kineshim/snapshot"
)

const (
	// registry is where Kubernetes keeps its objects.
	registry = "/registry/"
	// systemNamespace is an object that every Kubernetes creates first.
	systemNamespace = registry + "namespaces/kube-system"
)

// Kinds counts keys by kind, and Kubernetes keys by resource.
type Kinds map[string]Kind

// Kind is the number and size of the keys of one kind.
type Kind struct{ Keys, Bytes int64 }

func (k Kinds) add(r snapshot.Row) {
	name := kindOf(r.Key)
	sum := k[name]
	sum.Keys++
	sum.Bytes += int64(len(r.Key) + len(r.Value))
	k[name] = sum
}

const (
	bootstrapKind = "k3s's certificates"
	otherKind     = "other keys"
)

// kindOf returns the resource in a key. Resources outside the built-in API groups are prefixed with
// their group.
func kindOf(key string) string {
	if key == systemNamespace {
		return "namespaces"
	}
	path, ok := strings.CutPrefix(key, registry)
	if !ok {
		if strings.HasPrefix(key, "/bootstrap/") {
			return bootstrapKind
		}
		return otherKind
	}
	first, rest, _ := strings.Cut(path, "/")
	if strings.Contains(first, ".") || first == "services" { // services/specs and services/endpoints
		second, _, _ := strings.Cut(rest, "/")
		return first + "/" + second
	}
	return first
}
