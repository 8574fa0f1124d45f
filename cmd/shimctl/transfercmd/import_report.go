package transfercmd

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"kineshim/internal/bytesize"
	"kineshim/kineshim/snapshot"
)

const (
	// registry is where Kubernetes keeps its objects.
	registry = "/registry/"
	// systemNamespace is an object that every Kubernetes creates first.
	systemNamespace = registry + "namespaces/kube-system"
	// shownKinds is how many kinds are listed; the rest is summed up.
	shownKinds = 25
)

// kinds counts keys by kind, and Kubernetes keys by resource.
type kinds map[string]kind

type kind struct{ keys, bytes int64 }

func (k kinds) add(r snapshot.Row) {
	name := kindOf(r.Key)
	sum := k[name]
	sum.keys++
	sum.bytes += int64(len(r.Key) + len(r.Value))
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

// render summarizes a copy.
func (c *sourceCopy) render(src source) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %d keys at revision %d, %s", src.name, c.header.Keys, c.header.Revision,
		bytesize.Format(c.size))
	if c.header.Leases > 0 {
		fmt.Fprintf(&b, ", leases: %d", c.header.Leases)
	}
	b.WriteString("\n")
	b.WriteString(renderNewest(c.newest))
	b.WriteString("\n")
	names := slices.SortedFunc(maps.Keys(c.kinds), func(x, y string) int {
		return cmp.Or(cmp.Compare(c.kinds[y].keys, c.kinds[x].keys), cmp.Compare(x, y))
	})
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	var rest kind
	for i, name := range names {
		k := c.kinds[name]
		if i >= shownKinds && len(names) > shownKinds+1 {
			rest.keys += k.keys
			rest.bytes += k.bytes
			continue
		}
		fmt.Fprintf(w, "  %d\t%s\t%s\n", k.keys, name, bytesize.Format(k.bytes))
	}
	if rest.keys > 0 {
		fmt.Fprintf(w, "  %d\t%d more kinds\t%s\n", rest.keys, len(names)-shownKinds, bytesize.Format(rest.bytes))
	}
	_ = w.Flush() // to a strings.Builder
	b.WriteString("\n")
	if a := c.header.Access; a != nil {
		b.WriteString(RenderAccess(a))
	}
	b.WriteString(renderOmitted(c.omitted))
	if src.missing != nil {
		for _, what := range *src.missing {
			fmt.Fprintf(&b, "Not imported: %s.\n", what)
		}
	}
	b.WriteString(src.warnings())
	return b.String()
}

// RenderAccess describes what happens to the cluster's users and roles.
func RenderAccess(a *snapshot.Access) string {
	return fmt.Sprintf("Its users (%d) and roles (%d) replace the cluster's.\n", len(a.Users), len(a.Roles))
}

// renderOmitted lists what a copy lacks. No copy includes history.
func renderOmitted(omitted []string) string {
	text := "Not imported: history (older revisions and deleted keys).\n"
	for _, what := range omitted {
		text += "Not imported: " + what + ".\n"
	}
	return text
}

// renderCompared describes what compareImport has and hasn't checked.
func (c *sourceCopy) renderCompared() string {
	unchecked := "remaining lease TTLs"
	if c.header.Access != nil {
		unchecked += ", users and roles"
	}
	return fmt.Sprintf(`Compared: all %d keys match what shimctl read from the source, with the same
values, create and mod revisions, versions and lease IDs.
Not compared: %s.
The comparison can't show whether the source itself is complete. Skipped data is listed above.
`, c.header.Keys, unchecked)
}

// suspicious returns why the source can't be a complete Kubernetes datastore.
func (c *sourceCopy) suspicious(src source) error {
	if c.kinds["namespaces"].keys > 0 {
		return nil
	}
	text := "it contains no namespaces, but every Kubernetes cluster has some"
	if src.file {
		text += ". Was state.db copied without state.db-wal, which may hold most of the data? Import the original file, " +
			"or stop k3s and copy both"
	}
	return errors.New(text + "; if it is complete, add --incomplete")
}

// Import throughput as measured on two cores, rounded down.
const (
	keysPerSecond  = 3_000
	bytesPerSecond = 5 << 20
)

// estimate returns how long the import of the copy takes, including verification.
func (c *sourceCopy) estimate() time.Duration {
	return c.took + time.Second + time.Duration(max(c.header.Keys*int64(time.Second)/keysPerSecond,
		c.size*int64(time.Second)/bytesPerSecond))
}
