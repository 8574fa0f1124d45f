package controlapi

import (
	"context"

	"kineshim/internal/health/alarm"
	pb "kineshim/proto"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// alarmControl lets operators test the alarms, with the service's settings and as its user.
type alarmControl struct {
	pb.UnimplementedAlarmControlServer
	alarms *alarm.Service
}

// Try sends a test message over each configured channel.
func (c alarmControl) Try(ctx context.Context, _ *pb.TryAlarmsRequest) (*pb.TryAlarmsResponse, error) {
	all, err := c.alarms.Try(ctx)
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	r := &pb.TryAlarmsResponse{}
	for _, x := range all {
		trial := &pb.AlarmTrial{Target: x.Target}
		if x.Err != nil {
			trial.Error = x.Err.Error()
		}
		r.Trials = append(r.Trials, trial)
	}
	return r, nil
}
