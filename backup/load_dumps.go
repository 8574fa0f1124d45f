package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	"kineshim/backup/catalog"
	pb "kineshim/proto"
)

// loadDumpsIfDue loads the schema of each database's newest dump once a night. After a problem, it
// also tries each new dump. Such a problem is no error: it is the database's own condition.
func (s *session) loadDumpsIfDue(ctx context.Context) error {
	return s.eachDatabase(func(name string, d databaseState) error {
		stored, _ := s.known()
		tried := stored.LastLoaded(name, catalog.FailsToLoad)
		outcome, at := stored.OutcomeOf(tried)
		now := time.Now()
		if tonight := !at.Before(s.settings.LastNight(now)) && !at.After(now); d.dump.Kind == "" ||
			tonight && (!outcome.IsProblem() || tried == d.dump) {
			return nil
		}
		_, err := s.loadDump(ctx, d.dump, false)
		return err
	})
}

// loadDumps loads each database's newest dump now. One that had a problem is replaced first: the
// operator may have corrected the database.
func (s *session) loadDumps(ctx context.Context, r *pb.RunBackupRequest, p progress) error {
	rows := r.GetRows()
	return s.eachDatabase(func(name string, d databaseState) error {
		stored, _ := s.known()
		if outcome, _ := stored.OutcomeOf(d.dump); outcome.IsProblem() {
			if err := s.dumpDatabase(ctx, &pb.DumpRequest{Name: name}, d.version, catalog.Entry{}, p); err != nil {
				return err
			}
			d = s.updateDatabase(name, func(*databaseState) {})
		}
		if d.dump.Kind == "" {
			return nil
		}
		p.doing("loading the dump of " + name)
		problem, err := s.loadDump(ctx, d.dump, rows)
		what := fmt.Sprintf("the dump of %s from %s", name, catalog.Format(d.dump.Time))
		switch {
		case err != nil:
			return err
		case problem != "" && r.GetDumpsOnlyWarn():
			p.done(fmt.Sprintf("WARNING: the database %s: %s", name, problem))
		case problem != "":
			return errors.New(problem)
		case rows:
			p.done(fmt.Sprintf("Verified: %s loads, with all its rows.", what))
		default:
			p.done(fmt.Sprintf("Verified: the schema in %s loads. Its rows were not loaded: add --rows for that.", what))
		}
		return nil
	})
}

// loadDump has the primary try a dump, and records the outcome. After an error, there is none.
func (s *session) loadDump(ctx context.Context, dump catalog.Entry, rows bool) (problem string, _ error) {
	object, err := s.archive.Open(ctx, dump)
	if err != nil {
		return "", err
	}
	defer object.Close()
	r, err := s.m.try(ctx, &pb.RestoreDatabaseRequest{Name: dump.Database, SchemaOnly: !rows}, object)
	if err != nil {
		return "", err
	}
	outcome := catalog.SchemaLoads
	switch {
	case r.GetFailure() != "":
		outcome, problem = catalog.FailsToLoad, "its dump can't be restored: "+r.GetFailure()
	case len(r.GetSkipped()) > 0:
		outcome, problem = catalog.LoadsPartly, "a restore would have to skip: "+strings.Join(r.GetSkipped(), "; ")
	case rows:
		outcome = catalog.RowsLoad
	}
	s.updateDatabase(dump.Database, func(d *databaseState) { d.problem = problem })
	return problem, s.putBytes(ctx, catalog.LoadedEntry(dump, outcome, time.Now()), nil)
}

// try passes a dump to the primary.
func (m *Manager) try(
	ctx context.Context, first *pb.RestoreDatabaseRequest, dump io.Reader,
) (*pb.RestoreDatabaseResponse, error) {
	if m.Primary() {
		return m.Databases.Try(ctx, first, dump)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	out, err := m.Peer.TryDump(ctx)
	var r *pb.RestoreDatabaseResponse
	if err == nil {
		r, err = pb.SendDump(out, first, dump)
	}
	if err != nil {
		return nil, errors.New(status.Convert(err).Message())
	}
	return r, nil
}

// TryDump implements BackupPeer.
func (p PeerServer) TryDump(in pb.BackupPeer_TryDumpServer) error {
	first, err := in.Recv()
	if err != nil {
		return err
	}
	r, err := p.Manager.Databases.Try(in.Context(), first, pb.ReceiveDump(first, in.Recv))
	if err != nil {
		return refuse(err)
	}
	return in.SendAndClose(r)
}
