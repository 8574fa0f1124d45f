package controlapi

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/kineshim/kinetable"
	pb "kineshim/proto"
)

// Usage reads this server's PostgreSQL, and not the engine, so it works in any role. The client adds up the
// rows, so the daemon needs no more memory for a large datastore than for a small one.
type Usage struct {
	pb.UnimplementedUsageControlServer
	DSN string
	// PaceWAL waits while the standby lags.
	PaceWAL func(context.Context)
}

// Scan implements pb.UsageControlServer.
func (u Usage) Scan(r *pb.UsageRequest, out grpc.ServerStreamingServer[pb.UsageRows]) error {
	ctx := out.Context()
	census, err := kinetable.TakeCensus(ctx, u.DSN, r.SamplePrefix, func(rows []kinetable.CensusRow) error {
		piece := &pb.UsageRows{}
		for _, row := range rows {
			piece.Rows = append(piece.Rows, &pb.UsageRow{
				Id: row.ID, Replaces: row.Replaces, Key: []byte(row.Key), Bytes: row.Bytes, OldBytes: row.OldBytes,
				Deleted: row.Deleted, Recent: row.Recent,
			})
		}

		u.PaceWAL(ctx)
		return out.Send(piece)
	})
	if err != nil {
		return status.Errorf(codes.Aborted, "%v. Try again, or run it on the other server", err)
	}
	return out.Send(&pb.UsageRows{DiskBytes: census.DiskBytes, Compacted: census.Compacted, Sample: census.Sample})
}
