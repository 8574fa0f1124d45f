package databases

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"kineshim/internal/config"
	pb "kineshim/proto"
)

// RestoreCopy implements Databases.
func (r Router) RestoreCopy(in pb.Databases_RestoreCopyServer) error { return r.Own.RestoreCopy(in) }

// RestoreCopy implements Databases.
func (p *Primary) RestoreCopy(in pb.Databases_RestoreCopyServer) error {
	r, err := in.Recv()
	if err != nil {
		return err
	}
	result, err := p.restoreCopy(in.Context(), r, pb.ReceiveDump(r, in.Recv))
	if err != nil {
		// With %w, gRPC would report a cancellation instead of this text.
		return fmt.Errorf("restore a copy of %s, which is unchanged: %v", r.Name, err)
	}
	return in.SendAndClose(result)
}

// restoreCopy lists the copy in the settings after the load, and before the database gets its name. So a
// failed load leaves nothing, and a crash at most a name without a database, which doesn't block a repeat.
func (p *Primary) restoreCopy(
	ctx context.Context, r *pb.RestoreDatabaseRequest, dump io.Reader,
) (_ *pb.RestoreDatabaseResponse, err error) {
	if err := p.checkCopy(ctx, r); err != nil {
		return nil, err
	}
	p.Log.Warn("restoring a copy of a database", "database", r.Name, "copy", r.Copy, "operator", r.Operator)

	// Other commands needn't wait for the load, but must not take the name before the database has it.
	unlock := func() {}
	defer func() { unlock() }()
	result := new(pb.RestoreDatabaseResponse)
	result.Skipped, err = p.Data.RestoreCopy(ctx, r, dump, func() (err error) {
		p.changing.Lock()
		unlock = p.changing.Unlock
		result.Notes, err = p.addCopy(ctx, r)
		return err
	})
	return result, err
}

// checkCopy returns why the copy can't be added.
func (p *Primary) checkCopy(ctx context.Context, r *pb.RestoreDatabaseRequest) error {
	cfg := p.Current()
	original, err := p.entry(cfg, r.Name)
	if err != nil {
		return err
	}
	if original.Name != r.Name {
		return errCopy(r.Name, original.Name)
	}
	inUse, err := p.Data.Postgres.NameInUse(ctx, r.Copy)
	if err != nil {
		return err
	}

	all := cfg.Applications.Databases
	isRepeat := slices.Contains(original.Copies, r.Copy)
	isListed := slices.ContainsFunc(all, namedOrCopiedAs(r.Copy)) || slices.ContainsFunc(all, ownedBy(r.Copy))
	if inUse || (isListed && !isRepeat) {
		return fmt.Errorf("a database or a user already has the name %s: choose another name", r.Copy)
	}
	if len(original.Copies) >= config.MaxCopies && !isRepeat {
		return fmt.Errorf("it has %d copies, which is the limit: remove one with shimctl database drop", config.MaxCopies)
	}
	return nil
}

// addCopy admits the original's user to the copy. The caller holds changing.
func (p *Primary) addCopy(ctx context.Context, r *pb.RestoreDatabaseRequest) (notes []string, _ error) {
	if err := p.checkCopy(ctx, r); err != nil { // the load may have taken hours
		return nil, err
	}
	notes, _, err := p.edit(ctx, func(s *section) error {
		i := slices.IndexFunc(s.Databases, named(r.Name))
		if i < 0 {
			return errors.New("it has been removed from the settings")
		}
		s.removeCopy(r.Copy)
		s.Databases[i].Copies = append(s.Databases[i].Copies, r.Copy)
		return nil
	})
	if err != nil {
		return nil, err
	}

	if !slices.ContainsFunc(p.Data.Applications(), namedOrCopiedAs(r.Copy)) {
		return nil, errors.New("the new settings aren't in effect: see shimctl status, and run this again")
	}
	return notes, nil
}

func (s *section) removeCopy(name string) {
	for i, d := range s.Databases {
		s.Databases[i].Copies = slices.DeleteFunc(slices.Clone(d.Copies), func(c string) bool { return c == name })
	}
}

// listCopies marks an entry's copies in the list, and adds those that have no database.
func listCopies(r *pb.ListDatabasesResponse, entry config.Application) {
	for _, name := range entry.Copies {
		d := r.Find(name)
		if d == nil {
			d = &pb.DatabaseInfo{Name: name, User: entry.User}
			r.Databases = append(r.Databases, d)
		}
		d.CopyOf = entry.Name
		d.ConnectionLimit = int32(entry.Connections)
	}
}

// refuseWithCopies keeps a database from being dropped before its copies, which would lose their login.
func refuseWithCopies(all []config.Application, name string) error {
	i := slices.IndexFunc(all, named(name))
	if i < 0 || len(all[i].Copies) == 0 {
		return nil
	}
	return fmt.Errorf("nothing was changed, because %s has copies: drop %s first",
		name, strings.Join(all[i].Copies, " and "))
}

func errCopy(name, original string) error {
	return fmt.Errorf("%s is a copy of %s, and uses its login and settings: choose another name, "+
		"or run shimctl database drop %[1]s", name, original)
}

func namedOrCopiedAs(name string) func(config.Application) bool {
	return func(a config.Application) bool { return slices.Contains(a.Names(), name) }
}
