package databases

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"kineshim/databases/applications"
	"kineshim/internal/config"
	"kineshim/postgres"
	pb "kineshim/proto"
)

const (
	defaultPort = 5432
	// createTimeout allows for an extension as large as PostGIS on a slow disk.
	createTimeout = time.Minute
)

// Create implements Databases. The password is stored with the entry, before the role exists, so a
// call after an interruption returns the same one.
func (p *Primary) Create(ctx context.Context, r *pb.CreateDatabaseRequest) (*pb.DatabaseLogin, error) {
	return p.create(ctx, r, p.await)
}

func (p *Primary) create(
	ctx context.Context, r *pb.CreateDatabaseRequest, await func(ctx context.Context, name string) error,
) (*pb.DatabaseLogin, error) {
	if err := postgres.ValidateApplicationName(r.Name); err != nil {
		return nil, err
	}
	p.changing.Lock()
	defer p.changing.Unlock()
	before, err := p.find(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	if before.GetCopyOf() != "" {
		return nil, errCopy(r.Name, before.CopyOf)
	}
	if own := p.File().Applications.Listen; r.Listen != "" && len(own) > 0 && !slices.Contains(own, r.Listen) {
		return nil, errors.New("--listen would have no effect: change applications.listen in the servers' files instead")
	}
	user := cmp.Or(r.User, before.GetUser(), r.Name)
	verifier, err := p.Data.Postgres.ApplicationVerifier(ctx, user)
	if err != nil {
		return nil, err
	}

	hadAutomaticTLS := p.Current().Applications.AutomaticTLS()
	var previous, ownerNotes []string
	notes, members, err := p.edit(ctx, func(s *section) error {
		previous = extensionsOf(s.Databases, r.Name)
		if err := s.checkOwner(r, user); err != nil {
			return err
		}
		ownerNotes = s.handOver(r, user)
		return cmp.Or(s.setAccess(r, len(p.Current().VIPs) > 0), s.setEntry(r, user, verifier))
	})
	if err != nil {
		return nil, err
	}
	notes = append(notes, ownerNotes...)
	if hadAutomaticTLS && r.AcceptPlainText {
		notes = append(notes, "Warning: --accept-plain-text has turned TLS off for all databases. "+
			"To turn it on again, remove accept_plain_text with shimctl config edit.")
	}
	if before.GetExists() {
		notes = append(notes, "The database already existed, and keeps its data.")
	}

	if err := await(ctx, r.Name); err != nil {
		return nil, oneLine(p.withdrawRejected(ctx, r, previous, err))
	}
	inEffect := extensionsOf(p.Data.Applications(), r.Name)
	if !slices.Equal(inEffect, withExtensions(inEffect, r.Extensions)) {
		return nil, notReady(errors.New("its new extensions aren't in effect"))
	}

	if len(members) > 0 { // that outcome may be from before the database was ready
		notes = append(notes, p.Settings.Outcome(ctx)...)
	}

	login, err := p.Login(ctx, &pb.DatabaseRequest{Name: r.Name})
	if err != nil {
		return nil, err
	}
	login.Notes = append(notes, login.Notes...)
	return login, nil
}

func notReady(cause error) error {
	return fmt.Errorf("the entry is stored, but the database isn't ready: %w. See shimctl status, and run this again",
		cause)
}

// await waits until the database has been set up. Failures of other databases don't count.
func (p *Primary) await(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, createTimeout)
	defer cancel()
	server := p.Server()
	if server == nil {
		return errPortClosed
	}
	if err := server.AwaitDatabases(ctx); errors.Is(err, applications.FailedDatabase(name)) {
		return err
	}
	d, err := p.find(ctx, name)
	if err == nil && !d.GetExists() {
		return errors.New("it has not been created")
	}
	return err
}

// setAccess sets how applications connect.
func (s *section) setAccess(r *pb.CreateDatabaseRequest, hasVIP bool) error {
	if r.AcceptPlainText {
		s.AcceptPlainText = true
		s.PlainTextFrom = nil
	}
	if r.Listen != "" && !slices.Contains(s.Listen, r.Listen) {
		s.Listen = append(slices.Clip(s.Listen), r.Listen)
	}
	if s.Port != 0 || len(s.Listen) > 0 {
		return nil
	}
	if !hasVIP {
		return errors.New("there is no virtual address for applications to connect to: " +
			"set vips with shimctl config edit, or add --listen HOST:PORT")
	}
	s.Port = defaultPort
	return nil
}

// setEntry adds or completes the database's entry. verifier is that of the user, if it exists.
func (s *section) setEntry(r *pb.CreateDatabaseRequest, user, verifier string) error {
	s.newPassword = cmp.Or(verifier, rand.Text())
	if !slices.ContainsFunc(s.Databases, named(r.Name)) {
		entry := config.Application{Name: r.Name, User: user, PasswordFile: newPasswordFile}
		if i := slices.IndexFunc(s.Databases, ownedBy(user)); i >= 0 {
			entry.PasswordFile = s.Databases[i].PasswordFile
		}
		s.Databases = append(s.Databases, entry)
	}
	entry := &s.Databases[slices.IndexFunc(s.Databases, named(r.Name))]
	if userOf(*entry) != user {
		return fmt.Errorf("%s belongs to the user %s: to change that, run shimctl config edit", r.Name, userOf(*entry))
	}
	entry.Locale = cmp.Or(r.Locale, entry.Locale)
	entry.Connections = cmp.Or(int(r.Connections), entry.Connections)
	entry.Extensions = withExtensions(entry.Extensions, r.Extensions)
	if r.Namespace != nil {
		entry.Namespace = r.GetNamespace()
	}
	if r.AllowBulkLoad != nil {
		entry.AllowBulkLoad = r.GetAllowBulkLoad()
	}
	if r.DumpEveryNs != nil {
		entry.DumpEvery = time.Duration(r.GetDumpEveryNs())
	}
	if r.NewPassword {
		s.newPassword = rand.Text()
		for i, d := range s.Databases {
			if userOf(d) == user {
				s.Databases[i].PasswordFile = newPasswordFile
			}
		}
	}
	return nil
}
