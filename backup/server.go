package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/internal/timers"
	pb "kineshim/proto"
)

// sessionTimeout is how long a request waits for an uploader that is ready, which may first have to
// list the destination.
const sessionTimeout = 2 * time.Minute

// ControlServer serves shimctl.
type ControlServer struct {
	pb.UnimplementedBackupControlServer
	Manager *Manager
}

// PeerServer serves the other data node.
type PeerServer struct {
	pb.UnimplementedBackupPeerServer
	Manager *Manager
}

type progressStream = grpc.ServerStreamingServer[pb.BackupProgress]

// Report implements BackupPeer.
func (p PeerServer) Report(context.Context, *pb.BackupReportRequest) (*pb.BackupReport, error) {
	m := p.Manager
	primary := m.Primary()
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	r := m.report(now, primary)
	r.Status = m.ownStatus(now)
	return r, nil
}

// Run implements BackupPeer.
func (p PeerServer) Run(r *pb.RunBackupRequest, out progressStream) error {
	return p.Manager.run(r, out, false)
}

// Run implements BackupControl.
func (c ControlServer) Run(r *pb.RunBackupRequest, out progressStream) error {
	return c.Manager.run(r, out, true)
}

// errHandedOver means that a request must be repeated, perhaps on the other node.
var errHandedOver = status.Error(codes.Aborted, "the other node has taken over the backup")

// run does a job on the node that uploads.
func (m *Manager) run(r *pb.RunBackupRequest, out progressStream, mayForward bool) error {
	if cfg := m.Settings(); cfg.Backup.To == "" || cfg.BackupKeyFile == "" {
		return refuse(errors.New("no backup is configured: run shimctl backup setup DESTINATION"))
	}
	m.retryNow()
	ctx, began := out.Context(), time.Now()
	for deadline := began.Add(sessionTimeout); ; {
		m.mu.Lock()
		s, failed, uploading, peer := m.session, m.health.upload, m.uploading, m.peer.recent(time.Now())
		current := m.job != nil && m.job.settings == m.Settings().Backup && (s == nil || s.job == m.job)
		forward := current && mayForward && peer.GetUploading() && m.job.sharedWith(peer) &&
			(!uploading || failed.err != nil && peer.GetAble())
		m.mu.Unlock()
		err := errHandedOver
		switch {
		case forward:
			err = m.forward(r, out)
		case current && s != nil:
			err = s.serve(ctx, r, streamed{out})
		case current && failed.err != nil && failed.last.After(began):
			return refuse(failed.err)
		case !uploading && !mayForward:
			return errHandedOver
		case time.Now().After(deadline):
			return refuse(errors.New("no server is ready to make backups: see shimctl status"))
		}
		if status.Code(err) != codes.Aborted || !mayForward && s != nil {
			return err
		}
		if !timers.Sleep(ctx, timers.Every) {
			return ctx.Err()
		}
	}
}

func (m *Manager) forward(r *pb.RunBackupRequest, out progressStream) error {
	in, err := m.Peer.Run(out.Context(), r)
	for err == nil {
		var p *pb.BackupProgress
		if p, err = in.Recv(); err == nil {
			err = out.Send(p)
		}
	}
	switch {
	case err == io.EOF:
		m.askPeer(out.Context()) // so that this node's status has the result
		return nil
	case status.Code(err) == codes.Unavailable:
		return errHandedOver
	}
	return err
}

func (s *session) serve(caller context.Context, r *pb.RunBackupRequest, p progress) error {
	ctx, cancel := context.WithCancel(caller)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	err := s.do(ctx, r, p)
	switch {
	case err == nil:
		return nil
	case s.ctx.Err() != nil:
		return errHandedOver
	}
	s.m.Log.Warn("a requested backup job failed", "job", r.GetJob().String(), "error", err)
	return refuse(err)
}

func (s *session) do(ctx context.Context, r *pb.RunBackupRequest, p progress) error {
	job := r.GetJob()
	p.doing("storing the latest changes")
	revision, _ := s.data.Position()
	revision = max(revision, s.m.freshReport(ctx, s.job).GetRevision()) // a standby may be behind
	if err := s.flush(ctx, revision); err != nil || job == pb.RunBackupRequest_FLUSH {
		return err
	}
	p.doing("waiting for scheduled work")
	if err := s.working.take(ctx); err != nil {
		return err
	}
	defer s.working.release()
	if job == pb.RunBackupRequest_SNAPSHOT && r.GetDatabase() != "" {
		return s.dumpOnly(ctx, r, p)
	}
	if job == pb.RunBackupRequest_SNAPSHOT {
		return s.backUpAll(ctx, p)
	}
	if err := s.storeConfig(ctx, false); err != nil {
		return err
	}
	return errors.Join(s.dumpIfDue(ctx, p), s.verify(ctx, p), s.loadDumps(ctx, r, p))
}

// freshReport asks the other node. It returns nil if that is unreachable, or has another job.
func (m *Manager) freshReport(ctx context.Context, j *job) *pb.BackupReport {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	if r, err := m.Peer.Report(ctx, &pb.BackupReportRequest{}); err == nil && j.sharedWith(r) {
		return r
	}
	return nil
}

func refuse(err error) error { return status.Error(codes.FailedPrecondition, err.Error()) }

// progress receives the steps and the results of slow work.
type progress interface {
	doing(step string)
	done(result string)
}

type quiet struct{}

func (quiet) doing(string) {}
func (quiet) done(string)  {}

// streamed ignores errors: when the caller has gone, its context ends the work.
type streamed struct{ out progressStream }

func (s streamed) doing(step string)  { _ = s.out.Send(&pb.BackupProgress{Doing: step}) }
func (s streamed) done(result string) { _ = s.out.Send(&pb.BackupProgress{Done: result}) }

// percent reports a step whenever its percentage changes.
func percent(p progress, step string) func(done, total int64) {
	last := int64(-1)
	return func(done, total int64) {
		if now := 100 * done / max(total, 1); now != last {
			last = now
			p.doing(fmt.Sprintf("%s: %d%%", step, now))
		}
	}
}
