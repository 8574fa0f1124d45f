package lab

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"strings"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/healthcheck"
	"kineshim/status/alarm"
)

// addAlarms makes all members append their alarms to one file, with short delays.
func (r *Rig) addAlarms(o *cluster.Options) error {
	f, err := os.CreateTemp("", "kineshim-lab-alarms-")
	if err != nil {
		return err
	}
	defer f.Close()
	r.alarms = f.Name()
	if o.Extra == nil {
		o.Extra = map[string]string{}
	}
	for _, node := range cluster.Nodes {
		o.Extra[node] += fmt.Sprintf("alarms: {nobody_serves_after: 5s, not_armed_after: 5s, "+
			"command: [/bin/sh, -c, 'echo \"$KINESHIM_ALARM $KINESHIM_STATE $KINESHIM_NODE $KINESHIM_HEADLINE\" >>%s']}\n",
			r.alarms)
	}
	return f.Chmod(0o666) // the members run as another user
}

// watchHealth starts the standing check of the members' reports and alarms.
func (t *Trial) watchHealth(ctx context.Context) (stop func() *healthcheck.Checker) {
	src := healthcheck.Source{
		Members: map[string]func(context.Context) (net.Conn, error){},
		Clients: map[alarm.Kind]func(context.Context) error{alarm.NobodyServes: func(ctx context.Context) error {
			_, err := t.Load.WaitWrite(ctx, "", t.Load.Now())
			return err
		}},
		Messages: t.newAlarms,
	}
	for _, node := range cluster.Nodes {
		address := strings.TrimPrefix(t.HTTPURL(node), "http://")
		src.Members[node] = func(ctx context.Context) (net.Conn, error) {
			if t.onLoopback() {
				return new(net.Dialer).DialContext(ctx, "tcp", address)
			}
			return t.Net.Dial(ctx, node, address)
		}
	}
	return healthcheck.Watch(ctx, src)
}

// newAlarms returns and logs the alarms since the last call.
func (t *Trial) newAlarms() (all []alarm.Message) {
	b, err := os.ReadFile(t.alarms)
	if err != nil {
		t.Logf("can't read the alarms: %v", err)
		return nil
	}
	b = b[t.alarmsRead : bytes.LastIndexByte(b, '\n')+1]
	t.alarmsRead += len(b)
	for line := range strings.Lines(string(b)) {
		if f := strings.SplitN(strings.TrimSpace(line), " ", 4); len(f) == 4 {
			all = append(all, alarm.Message{Kind: alarm.Kind(f[0]), State: f[1], Node: f[2], Headline: f[3]})
			t.Logf("alarm: %s", strings.TrimSpace(line))
		}
	}
	return all
}
