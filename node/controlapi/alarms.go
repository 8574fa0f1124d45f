package controlapi

import (
	"context"
	"slices"
	"time"

	"kineshim/backup"
	"kineshim/failover/control"
	"kineshim/internal/alarm"
	"kineshim/internal/settings"
	"kineshim/node/recovery"
	pb "kineshim/proto"
	"kineshim/workloads"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// controlWithAlarms adds problems with alarms, the configuration, pods and backups to the agent's status.
type controlWithAlarms struct {
	control.Server
	alarms    *alarm.Service
	settings  *settings.Server
	workloads *workloads.Manager
	backup    *backup.Manager
	recovery  *recovery.Worker
}

// Status also lists the failures as warnings, which every version of status and doctor shows.
func (c controlWithAlarms) Status(ctx context.Context, in *pb.StatusRequest) (*pb.StatusResponse, error) {
	st, err := c.Server.Status(ctx, in)
	if err != nil {
		return nil, err
	}
	for _, f := range c.alarms.Failures() {
		st.Warnings = append(st.Warnings, f.String())
		st.AlarmFailures = append(st.AlarmFailures, &pb.AlarmFailure{
			Node: f.Member.Name, Channel: f.Channel, Target: f.Target, Error: f.Error,
			Since: f.Since.Format(time.RFC3339), Last: f.Last.Format(time.RFC3339),
		})
	}
	st.Backup = c.backup.Status()
	st.Warnings = slices.Concat(st.Warnings, c.recovery.Warnings(), c.settings.Status(), c.workloads.Warnings(),
		st.Backup.GetProblems())
	return st, nil
}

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
