// Package databases serves shimctl database. It stores nothing itself: it edits the section
// applications of the cluster settings, which package applications then applies.
//
// Every call runs on the primary, so concurrent commands on both servers take turns there.
package databases

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"kineshim/databases/appdump"
	"kineshim/databases/applications"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/postgres/admin"
	pb "kineshim/proto"
)

// Primary does the work, and refuses it on any other node. It is safe for concurrent use.
type Primary struct {
	pb.UnimplementedDatabasesServer
	Data     appdump.Databases
	Settings *settings.Server
	// File returns the configuration without the cluster settings, and Current with them.
	File, Current func() config.Node
	// Server returns nil while the applications' port isn't open.
	Server func() *applications.Server
	Log    *slog.Logger

	changing sync.Mutex // keeps Create from adopting what Drop is about to delete
	// rejections is guarded by changing.
	rejections map[admin.RejectedExtension]rejection
}

var (
	errPortClosed = errors.New("the port for applications isn't open")
	errNoPrimary  = errors.New("no primary is available: see shimctl status, and run this again")
)

// List implements Databases.
func (p *Primary) List(ctx context.Context, q *pb.ListDatabasesRequest) (*pb.ListDatabasesResponse, error) {
	if !p.Data.IsPrimary() {
		return nil, errNoPrimary
	}
	existing, err := p.Data.Postgres.ApplicationDatabases(ctx)
	if err != nil {
		return nil, err
	}
	r := new(pb.ListDatabasesResponse)
	for _, d := range existing {
		r.Databases = append(r.Databases,
			&pb.DatabaseInfo{Name: d.Name, User: d.Owner, Exists: true, SizeBytes: d.Bytes, Connections: d.Sessions})
	}
	for _, entry := range p.Data.Applications() {
		d := r.Find(entry.Name)
		if d == nil {
			d = &pb.DatabaseInfo{Name: entry.Name, User: entry.User}
			r.Databases = append(r.Databases, d)
		}
		d.Configured = true
		d.Namespace = entry.Namespace
		d.ConnectionLimit = int32(entry.Connections)
		listCopies(r, entry)
	}
	slices.SortFunc(r.Databases, func(a, b *pb.DatabaseInfo) int { return cmp.Compare(a.Name, b.Name) })

	if d := r.Find(q.GetInspect()); d.GetExists() {
		_, hasContent, err := p.Data.Inspect(ctx, d.Name)
		if err != nil {
			return nil, err
		}
		d.Empty = !hasContent
	}
	return r, nil
}

// find returns nil if there is neither such a database nor an entry.
func (p *Primary) find(ctx context.Context, name string) (*pb.DatabaseInfo, error) {
	all, err := p.List(ctx, nil)
	return all.Find(name), err
}

// Drop implements Databases. The entry goes first, or the database would be created again.
func (p *Primary) Drop(ctx context.Context, r *pb.DatabaseRequest) (*pb.DatabaseNotes, error) {
	p.changing.Lock()
	defer p.changing.Unlock()
	d, err := p.find(ctx, r.Name)
	switch {
	case err != nil:
		return nil, err
	case d == nil:
		return nil, fmt.Errorf("there is no database %q: see shimctl database list", r.Name)
	case p.Data.Upgrading():
		return nil, errors.New("nothing was changed: finish or cancel the PostgreSQL upgrade first")
	}
	if err := refuseWithCopies(p.Data.Applications(), r.Name); err != nil {
		return nil, err
	}
	p.Log.Warn("dropping a database", "database", r.Name, "operator", r.Operator)
	notes, members, err := p.edit(ctx, func(s *section) error {
		if entry := entryOf(s.Databases, r.Name); entry.HasNamespace() && entry.Namespace != r.CheckedNamespace {
			return fmt.Errorf("a Secret in the namespace %s may still ask for %s: run this again", entry.Namespace, r.Name)
		}
		s.Databases = slices.DeleteFunc(s.Databases, named(r.Name))
		s.removeCopy(r.Name)
		return nil
	})
	if err != nil {
		return nil, err
	}
	notes = append(notes, members...)

	remaining := p.Data.Applications()
	if slices.ContainsFunc(remaining, namedOrCopiedAs(r.Name)) {
		return nil, errors.New("the data is kept, because the removal of the entry isn't in effect: see shimctl status")
	}
	err = p.Data.Postgres.DropApplication(ctx, d.Name, d.User, slices.ContainsFunc(remaining, ownedBy(d.User)))
	if err != nil {
		return nil, fmt.Errorf("the entry is removed, but the data may still exist: %w. Run this again later", err)
	}
	return &pb.DatabaseNotes{Notes: notes}, nil
}

func named(name string) func(config.Application) bool {
	return func(a config.Application) bool { return a.Name == name }
}

// entryOf returns the zero value if the database has no entry.
func entryOf(all []config.Application, name string) config.Application {
	if i := slices.IndexFunc(all, named(name)); i >= 0 {
		return all[i]
	}
	return config.Application{}
}

func ownedBy(user string) func(config.Application) bool {
	return func(a config.Application) bool { return userOf(a) == user }
}

func userOf(a config.Application) string { return cmp.Or(a.User, a.Name) }
