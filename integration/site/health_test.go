package site

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kineshim/integration/harness/healthcheck"
	"kineshim/integration/lab/testnet"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/alarm"
)

// inbox receives alarms.
type inbox struct {
	mu sync.Mutex // guards the fields below
	// The standing check has read the first checked of all.
	all     []alarm.Message
	checked int
}

func (b *inbox) unchecked() []alarm.Message {
	b.mu.Lock()
	defer b.mu.Unlock()
	fresh := b.all[b.checked:]
	b.checked = len(b.all)
	return fresh
}

// last returns the newest message of a kind.
func (b *inbox) last(kind alarm.Kind) (m alarm.Message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, one := range b.all {
		if one.Kind == kind {
			m = one
		}
	}
	return m
}

// receiveAlarms has the cluster send its alarms to the inbox.
func (s *shop) receiveAlarms() {
	var ln net.Listener
	s.must(s.Net.In(testnet.Switch, func() (err error) {
		ln, err = net.Listen("tcp", router+":8081")
		return err
	}))
	s.serve(ln, func(w http.ResponseWriter, r *http.Request) {
		var m alarm.Message
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		s.Logf("alarm: %s", strings.ReplaceAll(m.Text, "\n", " | "))
		s.inbox.mu.Lock()
		defer s.inbox.mu.Unlock()
		s.inbox.all = append(s.inbox.all, m)
	})

	const yes = "$(shimctl config set --help | grep -om1 -e --yes)" // the previous release lacks the flag
	s.Node1.Run("echo 'alarms: {webhooks: [{url: \"http://" + router + ":8081\"}]}' | shimctl config set " + yes)
}

// watchApplications adds alarms, and the applications as the standing check's client.
func (s *shop) watchApplications() {
	s.receiveAlarms()
	s.WatchHealth(healthcheck.Source{Messages: s.inbox.unchecked, Clients: map[alarm.Kind]func(context.Context) error{
		alarm.Workloads: func(context.Context) error { return errors.Join(s.request(tillPort), s.request(dbPort)) },
	}})
}

// awaitAlarm waits until the newest alarm about the applications has a state, a code and a text.
func (s *shop) awaitAlarm(state string, code health.Code, text string) {
	s.t.Helper()
	s.await("the alarm says "+text, func() string {
		m := s.inbox.last(alarm.Workloads)
		if m.State == state && slices.Contains(m.Codes, code) && strings.Contains(m.Text, text) {
			return ""
		}
		time.Sleep(retryEvery)
		return "the last one is: " + m.Text
	})
}

// requireAlarmStays watches an outage for long enough that the standing check would find a false resolution.
func (s *shop) requireAlarmStays(on *Host, code health.Code) {
	s.t.Helper()
	time.Sleep(healthcheck.Stable)
	if m := s.inbox.last(alarm.Workloads); m.State != "wrong" {
		s.t.Fatalf("applications are down, but the last alarm is: %s", m.Text)
	}
	on.Run("! shimctl status --check", "APPLICATIONS ARE DOWN", string(code))
	on.Run("! shimctl wait --for healthy --timeout 1s && curl -s localhost:8008/status/view.json", `"state":"bad"`)
}

func TestHealth_AlarmStaysOpenWhileApplicationsAreDown(t *testing.T) {
	s := newShop(t)
	s.gather(s.Node1)
	s.promote(s.Node1)
	s.Node2.Run("shimctl wait --for healthy")
	time.Sleep(steady)

	// The survivor restarts, and then the lost server returns without k3s.
	const broken = "/etc/rancher/k3s/config.yaml.d/zz.yaml"
	s.Node1.Run("echo 'broken: [' >" + broken + " && sync")
	s.Node1.PowerOff()
	cut := time.Now()
	time.Sleep(3 * time.Second)
	s.Node2.Run("systemctl restart kineshim")
	s.awaitRecovery("a power cut, and a restart of the survivor's kineshim", cut, time.Minute, tillPort)
	s.awaitAlarm("wrong", healthcode.PodsWaiting, "shimctl node off node1")
	s.Node2.Run("systemctl restart kineshim")
	s.requireAlarmStays(s.Node2, healthcode.PodsWaiting)
	s.PowerOn(s.Node1)
	s.Node2.Until("shimctl status", "systemctl status k3s")
	s.requireAlarmStays(s.Node1, healthcode.PodsWaiting)
	s.Witness.Run("raftwitness status && ! raftwitness status --check", "APPLICATIONS ARE DOWN", "default/db: ")
	s.Witness.Run("raftwitness status --wide", "StatefulSet default/db")
	s.Node1.Run("rm " + broken + " && systemctl restart k3s")
	s.readmit(s.Node1)
	s.awaitAlarm("well", healthcode.PodsWaiting, "Resolved")

	// A maintenance is left on, and the other server fails.
	s.Node1.Run("shimctl maintenance start")
	s.Node1.Run("shimctl wait")
	s.Witness.Until("raftwitness status", string(healthcode.MaintenanceOn))
	time.Sleep(steady)
	s.Node2.PowerOff()
	s.awaitRecovery("a power cut during the other's maintenance", time.Now(), time.Minute, tillPort)
	s.awaitAlarm("wrong", healthcode.MaintenanceLifted, "don't switch node1 off")

	// Someone else's cordon stays, so db's replacement is pending.
	s.Node1.Run("k3s kubectl cordon node1 && echo node2 is off | shimctl node off node2")
	s.awaitAlarm("wrong", healthcode.PodsPending, "StatefulSet default/db")
	s.requireAlarmStays(s.Node1, healthcode.PodsPending)
	s.Node1.Run("k3s kubectl uncordon node1")
	s.readmit(s.Node2)
	s.awaitAlarm("well", healthcode.MaintenanceLifted, "Resolved")
	s.requireOneWriter()
}
