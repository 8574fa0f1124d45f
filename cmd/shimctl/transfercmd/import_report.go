package transfercmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/bytesize"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/transfer"
)

// shownKinds is how many kinds are listed; the rest is summed up.
const shownKinds = 25

// renderCopy summarizes a copy.
func renderCopy(c *transfer.Copy, src *transfer.Source) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %d keys at revision %d, %s", src.Name, c.Header.Keys, c.Header.Revision,
		bytesize.Format(c.Size))
	if c.Header.Leases > 0 {
		fmt.Fprintf(&b, ", leases: %d", c.Header.Leases)
	}
	b.WriteString("\n")
	b.WriteString(renderNewest(c.Newest))
	b.WriteString("\n")
	names := slices.SortedFunc(maps.Keys(c.Kinds), func(x, y string) int {
		return cmp.Or(cmp.Compare(c.Kinds[y].Keys, c.Kinds[x].Keys), cmp.Compare(x, y))
	})
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	var rest transfer.Kind
	for i, name := range names {
		k := c.Kinds[name]
		if i >= shownKinds && len(names) > shownKinds+1 {
			rest.Keys += k.Keys
			rest.Bytes += k.Bytes
			continue
		}
		fmt.Fprintf(w, "  %d\t%s\t%s\n", k.Keys, name, bytesize.Format(k.Bytes))
	}
	if rest.Keys > 0 {
		fmt.Fprintf(w, "  %d\t%d more kinds\t%s\n", rest.Keys, len(names)-shownKinds, bytesize.Format(rest.Bytes))
	}
	_ = w.Flush() // to a strings.Builder
	b.WriteString("\n")
	if a := c.Header.Access; a != nil {
		b.WriteString(RenderAccess(a))
	}
	b.WriteString(renderOmitted(slices.Concat(c.Omitted, src.Missing)))
	b.WriteString(renderWarnings(src.Warnings()))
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
func renderCompared(c *transfer.Copy) string {
	unchecked := "remaining lease TTLs"
	if c.Header.Access != nil {
		unchecked += ", users and roles"
	}
	return fmt.Sprintf(`Compared: all %d keys match what shimctl read from the source, with the same
values, create and mod revisions, versions and lease IDs.
Not compared: %s.
The comparison can't show whether the source itself is complete. Skipped data is listed above.
`, c.Header.Keys, unchecked)
}

// shownObjects is how many oversized objects are listed.
const shownObjects = 50

// oversizeWarning names the objects that the node would refuse to update; "" if there are none. n
// may be nil.
func oversizeWarning(ctx context.Context, a *command.App, n *client.Node, l transfer.LargeObjects) string {
	var kv etcdserverpb.KVClient
	if n != nil {
		kv = etcdserverpb.NewKVClient(n.Conn)
	}
	l = l.Oversize(ctx, kv, a.Timeout)
	if len(l) == 0 {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "\nWarning: objects that are too large to be updated, even to remove a finalizer: %d\n", len(l))
	for _, o := range l[:min(len(l), shownObjects)] {
		fmt.Fprintf(&b, "  %q  %s\n", o.Key, bytesize.Format(o.Bytes))
	}
	if len(l) > shownObjects {
		fmt.Fprintf(&b, "  and %d smaller ones\n", len(l)-shownObjects)
	}
	const step = 1 << 20 // rounding up leaves headroom
	fmt.Fprintf(&b, "Set native.max_request_bytes to %d in kineshim.yaml on both servers, and once the cluster\n"+
		"is healthy, run: sudo shimctl maintenance restart\n", (l[0].RequestBytes()/step+1)*step)
	return b.String()
}
