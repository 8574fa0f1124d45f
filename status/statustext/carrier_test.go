package statustext

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/checks/checkstest"
	"kineshim/status/collector"
	"kineshim/status/overview"
)

// withoutCarrier returns the overview on server a, which lost the link of its virtual address.
func withoutCarrier(primary string, reachesWitness bool, more ...health.Condition) overview.Overview {
	serves := primary == "a"
	state := &pb.NodeState{Role: "standby", DataComplete: true, Streaming: true,
		Vips: []*pb.VipState{{Address: "192.0.2.10", Held: serves, Problem: "eth0 has no carrier", UnpluggedLink: "eth0"}}}
	if serves {
		state.Role, state.GateOpen = "primary", true
	}
	st := &pb.StatusResponse{Node: "a", Primary: primary, Serving: serves, InSync: []string{primary},
		Nodes: []*pb.NodeStatus{
			{Name: "a", Self: true, Reachable: true, State: state},
			{Name: "b", DialFailure: "no_route", DialAddress: "b:2384"},
			{Name: "w", Role: pb.WitnessRole, Reachable: reachesWitness},
		}}

	own := append(checks.Datastore(st, time.Now()), more...)
	report := (&collector.Collector{Self: "a"}).Collect(time.Now(), own, checkstest.Members(st))
	checks.Publish(st, report) // shimctl gets it over the socket

	up := appstatus.Applications{Watched: true, Rows: []appstatus.Application{{Name: "notes", State: appstatus.AppUp}}}
	st.Applications = pb.Applications(up)
	return Overview(st, checks.Report(st))
}

func TestOverview_LostCarrierIsTheOnlyCause(t *testing.T) {
	noAPI := health.Fail(healthcode.APIServerUnreachable, "a", nil).Say("No API.").Do("check bind-address")

	for _, primary := range []string{"a", "b"} {
		o := withoutCarrier(primary, false, noAPI)
		if len(o.Causes) != 1 || o.Causes[0].Summary != "eth0 on a has no carrier." {
			t.Fatalf("primary %s: causes = %+v, want only the carrier", primary, o.Causes)
		}

		steps, text := o.Causes[0].Do, fmt.Sprint(o.Causes)
		if !strings.Contains(steps[0], "cable") || strings.Contains(text, "bind-address") {
			t.Errorf("primary %s: steps = %q, want the cable first, and no bind-address", primary, steps)
		}
		if !strings.Contains(text, "w is unreachable") {
			t.Errorf("primary %s: the cause lacks a symptom: %s", primary, text)
		}
		if isOutage := primary == "b"; strings.Contains(text, "emergency.md") != isOutage {
			t.Errorf("primary %s: steps = %q, want the outage's plan: %v", primary, steps, isOutage)
		}
	}
}

func TestOverview_PrimaryWithoutCarrierDoesNotLookServed(t *testing.T) {
	o := withoutCarrier("a", false)

	looksServed := o.Machines[0].Datastore.State == overview.Good || o.Running.State == overview.Good
	if looksServed || !strings.HasPrefix(o.Headline, "The virtual address is down") {
		t.Errorf("headline %q, datastore %v, applications %v", o.Headline, o.Machines[0].Datastore, o.Running)
	}
}

func TestOverview_LostCarrierHidesNoFailureOnAnotherLink(t *testing.T) {
	o := withoutCarrier("a", true)

	if len(o.Causes) != 2 || !strings.Contains(o.Causes[0].Summary, "no carrier") || len(o.Causes[1].Do) == 0 {
		t.Errorf("causes = %+v, want the carrier, and then b with its own steps", o.Causes)
	}
}

func TestOverview_LostCarrierExplainsTheRemovedAddress(t *testing.T) {
	absent := health.Fail(healthcode.ListenAddressAbsent, "a", nil).Say("a lacks an address.").Do("change the address")

	o := withoutCarrier("b", false, absent)
	if len(o.Causes) != 1 || !strings.Contains(o.Causes[0].Do[0], "cable") {
		t.Errorf("causes = %+v, want only the carrier, with the cable first", o.Causes)
	}
}
