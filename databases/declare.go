package databases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kineshim/internal/config"
	"kineshim/postgres"
	"kineshim/postgres/admin"
	pb "kineshim/proto"
)

// retryRejectedAfter is how long an extension that PostgreSQL has rejected isn't tried again. Each attempt
// changes the settings twice.
const retryRejectedAfter = 10 * time.Minute

// rejection is why PostgreSQL has rejected an extension that a Secret asks for.
type rejection struct {
	refusal error
	at      time.Time
}

// refusal is an error that a repetition won't remove. The namespace can read its text.
type refusal struct{ error }

func refuse(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

var errPending = errors.New("the database is being set up")

// outcomeFunc is applications.Server.OutcomeOf.
type outcomeFunc func(config.Application) (done bool, _ error)

// Declare implements Databases. The owner and the password are stored in one entry, before the database exists.
// So any primary can complete an interrupted call, and no other namespace can.
func (p *Primary) Declare(ctx context.Context, r *pb.DeclareDatabaseRequest) (*pb.DeclareDatabaseResponse, error) {
	return p.declare(ctx, r, p.Server().OutcomeOf)
}

func (p *Primary) declare(
	ctx context.Context, r *pb.DeclareDatabaseRequest, outcome outcomeFunc,
) (*pb.DeclareDatabaseResponse, error) {
	p.changing.Lock()
	defer p.changing.Unlock()
	if !p.Data.IsPrimary() {
		return nil, errNoPrimary
	}

	err := p.storeRequest(ctx, r)
	if err == nil {
		err = p.checkReady(ctx, r, outcome)
	}
	response := &pb.DeclareDatabaseResponse{Pending: errors.Is(err, errPending)}
	if refused, ok := errors.AsType[refusal](err); ok {
		response.Refusal = oneLine(refused).Error()
	} else if err != nil && !response.Pending {
		return nil, err
	}

	// A refused annotation must not leave a running application with outdated credentials.
	if _, owned := p.ownedEntry(r); owned {
		if response.Login, err = p.Login(ctx, &pb.DatabaseRequest{Name: r.Name}); err != nil {
			return nil, err
		}
	}
	return response, nil
}

// ownedEntry returns the entry that is in effect, if the namespace may have its password.
func (p *Primary) ownedEntry(r *pb.DeclareDatabaseRequest) (_ config.Application, owned bool) {
	apps := p.Current().Applications
	entry := entryOf(apps.Databases, r.Name)
	return entry, entry.HasNamespace() && entry.Namespace == r.Namespace && apps.Requests.Allows(r.Namespace)
}

// storeRequest adds or completes the entry. If there is nothing to do, it contacts no other member.
func (p *Primary) storeRequest(ctx context.Context, r *pb.DeclareDatabaseRequest) error {
	stored, err := p.read(p.Settings.Store.Snapshot())
	if err != nil {
		return err
	}
	if err := p.admit(ctx, stored.Applications, r); err != nil {
		return err
	}
	entry := entryOf(stored.Databases, r.Name)
	if entry.Name != "" && slices.Equal(entry.Extensions, withExtensions(entry.Extensions, r.Extensions)) {
		return nil
	}
	if p.Data.Upgrading() {
		return refuse("it waits for the end of a PostgreSQL upgrade")
	}

	var admitErr error
	_, _, err = p.edit(ctx, func(s *section) error {
		if admitErr = p.admit(ctx, s.Applications, r); admitErr != nil { // the other server may have had newer settings
			return admitErr
		}
		s.automatic = true
		return s.setRequested(r)
	})
	switch {
	case admitErr != nil:
		return admitErr
	case err == nil:
		p.Log.Info("stored a Secret's request", "database", r.Name, "namespace", r.Namespace, "extensions", r.Extensions)
		return nil
	case ctx.Err() != nil || !p.Data.IsPrimary():
		return err
	}
	return refusal{err}
}

// setRequested changes the section for a request that admit has accepted.
func (s *section) setRequested(r *pb.DeclareDatabaseRequest) error {
	if i := slices.IndexFunc(s.Databases, named(r.Name)); i >= 0 {
		s.Databases[i].Extensions = withExtensions(s.Databases[i].Extensions, r.Extensions)
		return nil
	}
	create := &pb.CreateDatabaseRequest{Name: r.Name, Locale: r.Locale, Extensions: r.Extensions, Namespace: &r.Namespace}
	return s.setEntry(create, r.Name, string(r.Password))
}

// checkReady returns nil if the database exists as requested. It doesn't wait, so that a slow request doesn't
// hold up the others.
func (p *Primary) checkReady(ctx context.Context, r *pb.DeclareDatabaseRequest, outcome outcomeFunc) error {
	entry, owned := p.ownedEntry(r)
	if !owned || !slices.Equal(entry.Extensions, withExtensions(entry.Extensions, r.Extensions)) {
		return refuse("its settings are stored, but not in effect: root must see shimctl status")
	}
	if p.Server() == nil {
		return refuse("%w: root must see shimctl status", errPortClosed)
	}

	done, failure := outcome(entry)
	if !done {
		return errPending
	}
	if failure != nil {
		return p.withdrawDeclared(ctx, r, failure)
	}

	locale, err := p.Data.Postgres.ExistingLocale(ctx, r.Name)
	if err == nil && locale == (postgres.Locale{}) {
		return errPending
	}
	return err
}

// withdrawDeclared is withdrawRejected for a Secret. An earlier call may have added the extension, so the
// database itself shows which ones its dumps need.
func (p *Primary) withdrawDeclared(ctx context.Context, r *pb.DeclareDatabaseRequest, cause error) error {
	refused := refusal{cause}
	rejected := slices.DeleteFunc(slices.Clone(r.Extensions), func(name string) bool {
		return !errors.Is(cause, admin.RejectedExtension{Database: r.Name, Entry: name})
	})
	if len(rejected) == 0 {
		return refused
	}
	installed, err := p.Data.Postgres.ExtensionsIn(ctx, r.Name)
	if err != nil {
		return err
	}
	rejected = slices.DeleteFunc(rejected, func(name string) bool { return slices.Contains(installed, name) })

	_, _, err = p.edit(ctx, func(s *section) error {
		s.automatic = true
		if i := slices.IndexFunc(s.Databases, named(r.Name)); i >= 0 {
			s.Databases[i].Extensions = withoutExtensions(s.Databases[i].Extensions, rejected, nil)
		}
		return nil
	})
	if err != nil {
		return err
	}

	if p.rejections == nil {
		p.rejections = map[admin.RejectedExtension]rejection{}
	}
	for _, name := range rejected {
		p.rejections[admin.RejectedExtension{Database: r.Name, Entry: name}] = rejection{refused, time.Now()}
	}
	return refused
}
