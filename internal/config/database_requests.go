package config

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
)

const (
	// AllNamespaces in DatabaseRequests.Namespaces allows each of them.
	AllNamespaces = "*"
	// defaultRequestedDatabases leaves the operator ten of the 25 databases for which max_connections is raised.
	defaultRequestedDatabases = 15
	// defaultDatabasesPerNamespace keeps one namespace from using them all.
	defaultDatabasesPerNamespace = 5
)

// DatabaseRequests says what labeled Secrets may ask for.
type DatabaseRequests struct {
	// Namespaces are those whose requests are handled.
	Namespaces []string `yaml:"namespaces,omitempty"`
	// Extensions are allowed besides those that PostgreSQL marks as trusted.
	Extensions []string `yaml:"extensions,omitempty"`
	// MaxDatabases and MaxPerNamespace limit the databases that namespaces own; 0: see Limits.
	MaxDatabases    int `yaml:"max_databases,omitempty"`
	MaxPerNamespace int `yaml:"max_per_namespace,omitempty"`
}

// IsZero reports whether no key is set.
func (r DatabaseRequests) IsZero() bool {
	return len(r.Namespaces)+len(r.Extensions) == 0 && r.MaxDatabases == 0 && r.MaxPerNamespace == 0
}

// Allows reports whether Secrets in the namespace may ask for databases.
func (r DatabaseRequests) Allows(namespace string) bool {
	return slices.Contains(r.Namespaces, AllNamespaces) || slices.Contains(r.Namespaces, namespace)
}

// Limits returns how many databases all namespaces together may own, and how many each.
func (r DatabaseRequests) Limits() (total, perNamespace int) {
	return cmp.Or(r.MaxDatabases, defaultRequestedDatabases), cmp.Or(r.MaxPerNamespace, defaultDatabasesPerNamespace)
}

// InvolveNamespaces reports whether a namespace owns a database, or any key of Requests is set.
func (a Applications) InvolveNamespaces() bool {
	return !a.Requests.IsZero() || slices.ContainsFunc(a.Databases, Application.HasNamespace)
}

// HasNamespace reports whether a namespace owns the database.
func (a Application) HasNamespace() bool { return a.Namespace != "" }

// namespaceName is a DNS label.
var namespaceName = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// CheckNamespace returns an error if Kubernetes would refuse a namespace with that name.
func CheckNamespace(name string) error {
	if !namespaceName.MatchString(name) {
		return fmt.Errorf("%q is not the name of a namespace: use up to 63 lowercase letters, digits and hyphens", name)
	}
	return nil
}

func (m *fieldErrors) databaseRequests(a Applications) {
	for _, name := range a.Requests.Namespaces {
		if err := CheckNamespace(name); err != nil && name != AllNamespaces {
			m.add("applications.requests.namespaces", "%v", err)
		}
	}

	checkLimit := func(key string, limit int) {
		if limit < 0 || limit > maxApplications {
			m.add("applications.requests."+key, "%d must be at least 1, and at most %d", limit, maxApplications)
		}
	}
	checkLimit("max_databases", a.Requests.MaxDatabases)
	checkLimit("max_per_namespace", a.Requests.MaxPerNamespace)

	for i, d := range a.Databases {
		if err := CheckNamespace(d.Namespace); err != nil && d.HasNamespace() {
			m.add(fmt.Sprintf("applications.databases.%d.namespace", i), "%v", err)
		}
	}
}
