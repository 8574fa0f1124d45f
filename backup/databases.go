package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/backup/catalog"
	"kineshim/internal/bytesize"
	pb "kineshim/proto"
)

const (
	// maxDumpAge applies to a database without changes, whose dump could otherwise outlive its object
	// lock, or a change that the statistics have missed.
	maxDumpAge = 24 * time.Hour
	// maxYields is how many scheduled dumps in a row yield to the application. Without a limit, one
	// that truncates a table every minute would never be backed up.
	maxYields = 3
	// yieldPause lets an update finish its other migrations before the next dump begins.
	yieldPause = 5 * time.Minute
)

// databaseState is what the uploader knows about a database besides the listing.
type databaseState struct {
	// dump is the last one that it has made, of that version of the database. It took that long, and had
	// all changes at currentAt.
	dump      catalog.Entry
	version   string
	took      time.Duration
	currentAt time.Time
	// problem is why the last dump that it has loaded isn't complete.
	problem string
	// yields counts the dumps that have yielded since the last complete one, most recently at yieldedAt.
	yields    int
	yieldedAt time.Time
}

// keepsLocks reports whether the next scheduled dump makes the application wait.
func (d databaseState) keepsLocks() bool { return d.yields >= maxYields }

// database returns a database's newest dump, and the state, which is about that dump.
func (j *job) database(name string, now time.Time) databaseState {
	d, newest := j.databases[name], j.stored.Dumps(name).Until(now).Newest()
	if d.dump != newest {
		d.dump, d.version, d.currentAt = newest, "", newest.Time
	}
	return d
}

func (s *session) updateDatabase(name string, change func(*databaseState)) databaseState {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	d := s.database(name, time.Now())
	change(&d)
	s.databases[name] = d
	return d
}

// eachDatabase calls f for all configured databases, even if it fails for some.
func (s *session) eachDatabase(f func(name string, d databaseState) error) error {
	var errs []error
	for _, a := range s.m.Settings().Applications.Databases {
		if err := f(a.Name, s.updateDatabase(a.Name, func(*databaseState) {})); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", a.Name, err))
		}
	}
	return errors.Join(errs...)
}

// dumpOnSchedule dumps the databases whose turn it is. A dump that yields is repeated later.
func (s *session) dumpOnSchedule(ctx context.Context) error {
	return s.eachDue(func(name string, d databaseState) error {
		if time.Since(d.yieldedAt) < min(yieldPause, s.dumpInterval(name, d)) {
			return nil
		}

		request := &pb.DumpRequest{Name: name, Yield: !d.keepsLocks()}
		err := s.dumpDatabase(ctx, request, d.version, catalog.Entry{}, quiet{})
		if !errors.Is(err, pb.ErrDumpYielded) {
			return err
		}

		d = s.updateDatabase(name, func(d *databaseState) {
			d.yields++
			d.yieldedAt = time.Now()
		})
		s.m.Log.Info("a dump has yielded to the application, and will be repeated", "database", name, "yields", d.yields)
		return nil
	})
}

// dumpIfDue dumps the databases whose turn it is, for an operator who waits for that.
func (s *session) dumpIfDue(ctx context.Context, p progress) error {
	return s.eachDue(func(name string, d databaseState) error {
		return s.dumpDatabase(ctx, &pb.DumpRequest{Name: name}, d.version, catalog.Entry{}, p)
	})
}

// eachDue calls dump for the databases whose turn it is. The state has no version if the database must
// be dumped even without changes.
func (s *session) eachDue(dump func(name string, d databaseState) error) error {
	return s.eachDatabase(func(name string, d databaseState) error {
		if time.Since(d.currentAt) < s.dumpInterval(name, d) {
			return nil
		}
		if time.Since(d.dump.Time) >= maxDumpAge {
			d.version = ""
		}
		return dump(name, d)
	})
}

// dumpAll dumps all databases, as part of the moment at a revision.
func (s *session) dumpAll(ctx context.Context, revision int64, p progress) error {
	return s.eachDatabase(func(name string, _ databaseState) error {
		return s.dumpDatabase(ctx, &pb.DumpRequest{Name: name}, "", catalog.Entry{Through: revision}, p)
	})
}

// dumpOnly dumps the requested database, if it is configured.
func (s *session) dumpOnly(ctx context.Context, r *pb.RunBackupRequest, p progress) error {
	var as catalog.Entry
	if r.GetUndo() {
		as.After = catalog.BeforeRestore
	}

	return s.eachDatabase(func(name string, _ databaseState) error {
		if name != r.GetDatabase() {
			return nil
		}
		return s.dumpDatabase(ctx, &pb.DumpRequest{Name: name}, "", as, p)
	})
}

// dumpDatabase dumps a database unless it is still at that version. The dump gets After and Through
// from as, where revision 0 is the present one.
func (s *session) dumpDatabase(
	ctx context.Context, r *pb.DumpRequest, unless string, as catalog.Entry, p progress,
) error {
	name := r.GetName()
	began := time.Now()
	now, err := s.m.describe(ctx, name) // before the dump, so that changes during it count for the next one
	switch {
	case err != nil || now.GetSkip():
		return err
	case unless != "" && now.GetVersion() == unless:
		s.updateDatabase(name, func(d *databaseState) { d.currentAt = began })
		return nil
	}
	p.doing("dumping the database " + name)
	e := catalog.Entry{Kind: catalog.Database, Time: began, After: as.After, Through: as.Through, Database: name}
	e, err = s.put(ctx, e, func(w io.Writer) error {
		if err := s.m.dump(ctx, r, w); err != nil || len(now.GetSettings()) == 0 {
			return err
		}
		e.Kind = catalog.Settings // they are stored first, so that no dump lacks them
		return s.putBytes(ctx, e, now.GetSettings())
	})
	if err != nil {
		return err
	}
	s.updateDatabase(name, func(d *databaseState) {
		d.dump, d.version, d.took, d.currentAt = e, now.GetVersion(), time.Since(began), began
		d.yields = 0
	})
	s.m.Log.Info("backed up a database", "database", name, "bytes", e.Size)
	p.done(fmt.Sprintf("Stored a dump of the database %s (%s).", name, bytesize.Format(e.Size)))
	if !e.IsUndo() { // the restore may be about to read the oldest one
		s.thinDumps(ctx, name)
	}
	return nil
}

// describe asks the primary.
func (m *Manager) describe(ctx context.Context, name string) (*pb.DatabaseDescription, error) {
	if m.Primary() {
		return m.Databases.Describe(ctx, name)
	}
	d, err := m.Peer.DescribeDatabase(ctx, &pb.DumpRequest{Name: name})
	if err != nil {
		return nil, errors.New(status.Convert(err).Message())
	}
	return d, nil
}

// DescribeDatabase implements BackupPeer.
func (p PeerServer) DescribeDatabase(ctx context.Context, r *pb.DumpRequest) (*pb.DatabaseDescription, error) {
	d, err := p.Manager.Databases.Describe(ctx, r.GetName())
	if err != nil {
		return nil, refuse(err)
	}
	return d, nil
}

// dump gets a dump from the primary.
func (m *Manager) dump(ctx context.Context, request *pb.DumpRequest, to io.Writer) error {
	if m.Primary() {
		return m.dumpOwn(ctx, request, to)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, err := m.Peer.Dump(ctx, request)
	for err == nil {
		var r *pb.DumpResponse
		if r, err = in.Recv(); err == io.EOF {
			return nil
		} else if err == nil {
			_, err = to.Write(r.GetData())
		}
	}
	if status.Code(err) == codes.Aborted {
		return pb.ErrDumpYielded
	}
	return errors.New(status.Convert(err).Message())
}

// dumpOwn dumps a database of this node. A dump of a damaged one could silently lack rows.
func (m *Manager) dumpOwn(ctx context.Context, r *pb.DumpRequest, to io.Writer) error {
	name := r.GetName()
	if err := m.refuseDamagedDatabase(name); err != nil {
		return err
	}

	dump := m.Databases.Dump
	if r.GetYield() {
		dump = m.Databases.DumpYielding
	}
	if err := dump(ctx, name, to); err != nil {
		return err
	}
	return m.refuseDamagedDatabase(name) // damage may have been found meanwhile
}

// Dump implements BackupPeer.
func (p PeerServer) Dump(r *pb.DumpRequest, out pb.BackupPeer_DumpServer) error {
	err := p.Manager.dumpOwn(out.Context(), r, dumpWriter{out})
	switch {
	case errors.Is(err, pb.ErrDumpYielded):
		return status.Error(codes.Aborted, err.Error())
	case err != nil:
		return refuse(err)
	}
	return nil
}

type dumpWriter struct{ out pb.BackupPeer_DumpServer }

func (d dumpWriter) Write(p []byte) (int, error) {
	return len(p), d.out.Send(&pb.DumpResponse{Data: slices.Clone(p)}) // gRPC may keep the message
}

// RestoreDatabase implements BackupControl.
func (c ControlServer) RestoreDatabase(in pb.BackupControl_RestoreDatabaseServer) error {
	first, err := in.Recv()
	if err != nil {
		return err
	}
	c.Manager.Log.Warn("restoring a database", "database", first.GetName(), "operator", first.GetOperator())
	r, err := c.Manager.Databases.Restore(in.Context(), first, pb.ReceiveDump(first, in.Recv))
	if err != nil {
		return refuse(err)
	}
	return in.SendAndClose(r)
}
