package local

import (
	"context"
	"errors"
	"fmt"
	"io"

	"kineshim/backup/backupflags"
	"kineshim/internal/rootjob"
	"kineshim/proto"
	"kineshim/volumes"
	"kineshim/volumes/kept"
	"kineshim/volumes/restore"
	"kineshim/volumes/transfer"
)

// Restorer returns what restores, releases and moves volumes. For a move, the caller sets its BackUp.
func (s *Session) Restorer(x restore.Extractor) restore.Restorer {
	uploading := s.NewProgress("uploading")
	x.Out = belowProgress{s.Stdout, uploading}
	x.Kept = kept.In(s.StateDir())
	return restore.Restorer{
		Extractor: x, Host: s.Host, Member: s.Daemon.Self(), Kube: s.Kube, KV: s.Daemon.KV(), RequireOff: s.requireOff,
		Poll: transfer.DefaultPoll, Uploading: uploading.BytesSoFar,
		HeartbeatEvery: volumes.HeartbeatEvery, ReadyTimeout: volumes.ReadyTimeout,
	}
}

// belowProgress clears a line of progress before it writes.
type belowProgress struct {
	out      io.Writer
	progress Progress
}

func (w belowProgress) Write(text []byte) (int, error) {
	w.progress.Clear()
	return w.out.Write(text)
}

// Run carries out a plan, and updates the status. It fails unless all selected applications are done.
func (s *Session) Run(ctx context.Context, r restore.Restorer, p *restore.Plan) error {
	err := r.Run(ctx, p)
	s.UpdateConditions(ctx)
	s.updateForecast(ctx)
	return errors.Join(err, p.Refused)
}

// OpenForMove opens the destination through which a move takes the files.
func (s *Session) OpenForMove(ctx context.Context) (Stored, error) {
	on, err := s.Enabled(ctx)
	if err != nil {
		return Stored{}, err
	}
	if !on {
		return Stored{}, errors.New("a move takes the files through the destination of the volumes' backups: " +
			"first run sudo shimctl backup setup --volumes")
	}
	return s.OpenStored(ctx, &backupflags.Destination{})
}

// MayRunError refuses to take a volume from a Node that may still be running its pods.
type MayRunError struct{ node, remedy string }

func (e MayRunError) Error() string {
	return fmt.Sprintf("the Node %s isn't Ready, and may still be running the pods. "+
		"Bring it back, or unplug it and run: %s", e.node, e.remedy)
}

func (s *Session) requireOff(ctx context.Context, node string) error {
	report, err := s.workloads(ctx)
	if err != nil {
		return err
	}

	remedy := "sudo k3s kubectl delete node " + node
	for _, server := range report.GetServers() {
		if server.GetNode() != node {
			continue
		}
		if server.GetName() == report.GetOff() {
			return nil
		}
		if server.GetName() != s.Daemon.Self() {
			remedy = "sudo shimctl node off " + server.GetName() + "\nIf it has been replaced: " + remedy
		}
	}
	return MayRunError{node, remedy}
}

func (s *Session) workloads(ctx context.Context) (*proto.WorkloadsReport, error) {
	return rootjob.Call(ctx, s.Daemon, proto.NewWorkloadsControlClient(s.Daemon.Conn).Report, &proto.WorkloadsRequest{})
}
