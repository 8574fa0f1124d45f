package controlapi

import (
	"context"
	"time"

	pb "kineshim/proto"
	"kineshim/status/alarm"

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

// History adds the incidents to the record's events, unless the alarms are left out.
func (c controlWithHealth) History(ctx context.Context, req *pb.HistoryRequest) (*pb.HistoryResponse, error) {
	h, err := c.Server.History(ctx, req)
	if err != nil {
		return nil, err
	}

	c.alarmsPart.Do(func() { c.addIncidents(h) })
	return h, nil
}

func (c controlWithHealth) addIncidents(h *pb.HistoryResponse) {
	incidents, v := c.alarms.Incidents()
	for _, in := range incidents {
		from, until := in.Period()
		h.Incidents = append(h.Incidents, &pb.Incident{
			FromUnixMilli: from.UnixMilli(), UntilUnixMilli: pb.UnixMilli(until),
			Story: in.Story(v.Record, time.Now()), Do: in.Remedies(v.Report),
		})
	}
}
