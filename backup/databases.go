package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"kineshim/backup/catalog"
	"kineshim/internal/damage"
	pb "kineshim/proto"
)

// dumpDatabases dumps those whose last dump is at least that old.
func (s *session) dumpDatabases(ctx context.Context, age time.Duration, p progress) error {
	var errs []error
	for _, d := range s.m.Settings().Applications.Databases {
		now := time.Now()
		if stored, _ := s.known(); now.Sub(stored.Dumps(d.Name).Until(now).Newest().Time) < age {
			continue
		}
		p.doing("dumping the database " + d.Name)
		e, err := s.put(ctx, catalog.Entry{Kind: catalog.Database, Time: now, Database: d.Name},
			func(w io.Writer) error { return s.m.dump(ctx, d.Name, w) })
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", d.Name, err))
			continue
		}
		s.m.Log.Info("backed up a database", "database", d.Name, "bytes", e.Size)
		p.done(fmt.Sprintf("Stored a dump of the database %s (%s).", d.Name, catalog.FormatSize(e.Size)))
	}
	return errors.Join(errs...)
}

// dump gets a dump from the primary.
func (m *Manager) dump(ctx context.Context, name string, to io.Writer) error {
	if m.Primary() {
		return m.dumpOwn(ctx, name, to)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, err := m.Peer.Dump(ctx, &pb.DumpRequest{Name: name})
	for err == nil {
		var r *pb.DumpResponse
		if r, err = in.Recv(); err == io.EOF {
			return nil
		} else if err == nil {
			_, err = to.Write(r.GetData())
		}
	}
	return errors.New(status.Convert(err).Message())
}

// dumpOwn dumps a database of this node. A dump of a damaged one could silently lack rows.
func (m *Manager) dumpOwn(ctx context.Context, name string, to io.Writer) error {
	if err := m.refuseDamage(damage.Applications); err != nil {
		return err
	}
	return m.Databases.Dump(ctx, name, to)
}

// Dump implements BackupPeer.
func (p PeerServer) Dump(r *pb.DumpRequest, out pb.BackupPeer_DumpServer) error {
	if err := p.Manager.dumpOwn(out.Context(), r.GetName(), dumpWriter{out}); err != nil {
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
	if err := c.Manager.Databases.Restore(in.Context(), first.GetName(), &dumpReader{in, first.GetData()}); err != nil {
		return refuse(err)
	}
	return in.SendAndClose(&pb.RestoreDatabaseResponse{})
}

type dumpReader struct {
	in   pb.BackupControl_RestoreDatabaseServer
	rest []byte
}

func (d *dumpReader) Read(p []byte) (int, error) {
	for len(d.rest) == 0 {
		m, err := d.in.Recv()
		if err != nil {
			return 0, err
		}
		d.rest = m.GetData()
	}
	n := copy(p, d.rest)
	d.rest = d.rest[n:]
	return n, nil
}
