package enroll

import (
	"context"
	"fmt"
	"io"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	pb "kineshim/proto"
	"kineshim/status/overview"
	"kineshim/volumes"
)

// safeguards says which of the optional parts of a setup are known to be done.
type safeguards struct{ alarms, backups, volumes bool }

// printRemainingSteps lists what isn't set up yet. If the node can't say, it lists what may not be.
func printRemainingSteps(ctx context.Context, socket string, stdout io.Writer) {
	heading := "Still to do, on either server:"
	done, err := readSafeguards(ctx, socket)
	if err != nil {
		heading = "Still to do when the cluster is running, unless it has these already:"
	}

	steps := ""
	if !done.alarms {
		steps += "  alarms:   sudo shimctl notify add SERVICE        (docs/set-up/alarms.md)\n"
	}
	if !done.backups {
		steps += "  backups:  sudo shimctl backup setup DESTINATION  (docs/set-up/backup.md)\n"
	}
	if !done.volumes {
		steps += "  volumes:  sudo shimctl backup setup --volumes    (docs/set-up/volumes.md; needs k3s)\n"
	}
	if steps != "" {
		fmt.Fprintf(stdout, "\n%s\n%s", heading, steps)
	}
}

func readSafeguards(ctx context.Context, socket string) (done safeguards, _ error) {
	conn, err := dialControl(socket)
	if err != nil {
		return done, err
	}
	defer conn.Close()

	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	st, err := pb.NewControlClient(conn).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return done, err
	}

	for _, channels := range st.GetAlarmChannels() {
		if channels.Node == st.Node {
			done.alarms = overview.SendsAlarms(channels.Kinds)
		}
	}
	done.backups = st.GetBackup() != nil
	done.volumes, err = volumes.Enabled(ctx, etcdserverpb.NewKVClient(conn))
	return done, err
}
