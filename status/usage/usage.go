// Package usage adds up what fills the datastore, by resource and by namespace, from the rows that a server sends.
package usage

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	coordination "k8s.io/api/coordination/v1"
	"k8s.io/client-go/kubernetes/scheme"

	"kineshim/backup/manifest"
	pb "kineshim/proto"
)

// These groups have keys without a namespace, or without a resource.
const (
	ClusterScoped = "(cluster-scoped)"
	NotKubernetes = "(not Kubernetes)"
	otherKeys     = "(other keys)"
)

// apiServerLeases are renewed every ten seconds, by the servers' clocks. The table has no times of its own.
const apiServerLeases = "/registry/leases/kube-system/apiserver-"

// Group has the figures of some keys. Sizes are before PostgreSQL's compression.
type Group struct {
	Name string `json:"name,omitempty"`
	// Keys counts those that exist, and Bytes is the length of their names and current values.
	Keys  int64 `json:"keys"`
	Bytes int64 `json:"bytes"`
	// HistoryBytes is what the table has besides: older revisions, deletions, and copies of replaced values.
	HistoryBytes int64 `json:"historyBytes"`
	// RecentWrites counts the creations, updates and deletions after the compacted revision.
	RecentWrites int64 `json:"recentWrites"`
}

// Report describes one server's copy of the datastore.
type Report struct {
	// DiskBytes is the size of the whole table's files, including free space in them.
	DiskBytes int64 `json:"diskBytes"`
	// Compacted is false if no revision was ever compacted, so that all writes are recent.
	Compacted bool `json:"compacted"`
	// RecentSince is a time from which all writes are recent; nil: none is known. While an API server runs, at
	// most ten seconds of earlier writes are too.
	RecentSince *time.Time `json:"recentSince"`
	Total       Group      `json:"total"`
	Resources   []Group    `json:"resources"`
	Namespaces  []Group    `json:"namespaces"`
}

// Orders has the figures by which a report can be sorted.
var Orders = map[string]func(Group) int64{
	"size":   func(g Group) int64 { return g.Bytes + g.HistoryBytes },
	"keys":   func(g Group) int64 { return g.Keys },
	"writes": func(g Group) int64 { return g.RecentWrites },
}

// Query selects and sorts the groups.
type Query struct {
	// Namespace limits the figures to its objects; "": all keys.
	Namespace string
	// Order is one of Orders. The largest group comes first.
	Order func(Group) int64
	// Progress gets the number of rows so far.
	Progress func(rows int)
}

// Read adds up a server's rows.
func Read(ctx context.Context, server pb.UsageControlClient, q Query) (Report, error) {
	stream, err := server.Scan(ctx, &pb.UsageRequest{SamplePrefix: apiServerLeases})
	if err != nil {
		return Report{}, err
	}

	t := tally{only: q.Namespace, resources: groups{}, namespaces: groups{}, replaced: map[int64]struct{}{}}
	var last *pb.UsageRows
	for rows := 0; ; {
		piece, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return Report{}, err
		}

		for _, row := range piece.Rows {
			t.add(row)
		}
		last = piece
		rows += len(piece.Rows)
		q.Progress(rows)
	}

	return Report{
		DiskBytes: last.GetDiskBytes(), Compacted: last.GetCompacted(), RecentSince: renewalTime(last.GetSample()),
		Total: t.total, Resources: t.resources.sorted(q.Order), Namespaces: t.namespaces.sorted(q.Order),
	}, nil
}

// tally takes rows from the newest to the oldest.
type tally struct {
	only                  string
	total                 Group
	resources, namespaces groups
	// replaced has the IDs that newer rows have named, until those rows arrive.
	replaced map[int64]struct{}
}

func (t *tally) add(row *pb.UsageRow) {
	resource, namespace := classify(string(row.Key))
	if t.only != "" && namespace != t.only {
		return
	}

	_, isReplaced := t.replaced[row.Id]
	delete(t.replaced, row.Id)
	t.replaced[row.Replaces] = struct{}{}

	for _, g := range []*Group{&t.total, t.resources.named(resource), t.namespaces.named(namespace)} {
		if isReplaced || row.Deleted {
			g.HistoryBytes += row.Bytes
		} else {
			g.Keys++
			g.Bytes += row.Bytes
		}
		g.HistoryBytes += row.OldBytes
		if row.Recent {
			g.RecentWrites++
		}
	}
}

// classify names resources as kubectl takes them. Other keys, such as k3s's and ours, count by their first folder.
func classify(key string) (resource, namespace string) {
	key = strings.ToValidUTF8(key, "\uFFFD")
	group, resource, namespace := manifest.Locate(key)
	if resource != "" {
		if group != "" {
			resource += "." + group
		}
		return resource, cmp.Or(namespace, ClusterScoped)
	}

	path := strings.TrimPrefix(key, "/")
	if _, below, hasFolder := strings.Cut(path, "/"); hasFolder {
		return strings.TrimSuffix(key, below), NotKubernetes
	}
	return otherKeys, NotKubernetes
}

type groups map[string]*Group

func (all groups) named(name string) *Group {
	g := all[name]
	if g == nil {
		g = &Group{Name: strings.Clone(name)}
		all[g.Name] = g
	}
	return g
}

func (all groups) sorted(order func(Group) int64) []Group {
	list := make([]Group, 0, len(all))
	for _, g := range all {
		list = append(list, *g)
	}
	slices.SortFunc(list, func(a, b Group) int {
		return cmp.Or(cmp.Compare(order(b), order(a)), cmp.Compare(a.Name, b.Name))
	})
	return list
}

// renewalTime returns nil unless the value is a readable Lease. It may be missing or encrypted.
func renewalTime(value []byte) *time.Time {
	var lease coordination.Lease
	_, _, err := scheme.Codecs.UniversalDeserializer().Decode(value, nil, &lease)
	if err != nil || lease.Spec.RenewTime == nil {
		return nil
	}
	return new(lease.Spec.RenewTime.UTC().Truncate(time.Second))
}
