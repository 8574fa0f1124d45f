package shutdown

import (
	"context"
	"errors"
	"testing"
	"time"

	"kineshim/internal/record"
	pb "kineshim/proto"
)

var (
	paired    = recordOf(1, "primary", "standby")
	solo      = recordOf(1, "primary")
	takenOver = recordOf(2, "standby")
)

// recordOf returns a record whose primary is the first node in sync.
func recordOf(epoch uint64, inSync ...string) record.Record {
	return record.Record{Epoch: epoch, Primary: inSync[0], InSync: inSync, Timeline: 1, Members: []record.Member{
		{Name: "primary", Role: record.Data}, {Name: "standby", Role: record.Data}, {Name: "w", Role: record.Witness},
	}}
}

type fakeVoter struct {
	applied, last record.Record
	err           error
}

func logOf(applied, last record.Record) fakeVoter { return fakeVoter{applied: applied, last: last} }

func (v fakeVoter) Record() (*record.Record, uint64)   { return &v.applied, 1 }
func (v fakeVoter) LastRecord() (record.Record, error) { return v.last, v.err }

func TestCoordinator_NamesServerThatMustReturn(t *testing.T) {
	stopped := func(epoch uint64, mustReturn string) *pb.ShutdownState {
		return &pb.ShutdownState{Begun: true, Stopped: true, Epoch: epoch, MustReturn: mustReturn}
	}
	olderVersion := stopped(0, "")

	for _, c := range []struct {
		name, self string
		voter      fakeVoter
		other      *pb.ShutdownState
		want       string
	}{
		{"paired", "primary", logOf(paired, paired), stopped(1, ""), ""},
		{"the pairing isn't committed", "primary", logOf(solo, paired), stopped(1, ""), "primary"},
		{"solo may yet be committed", "primary", logOf(paired, solo), stopped(1, ""), "primary"},
		{"the standby hasn't applied the pairing", "standby", logOf(solo, paired), stopped(1, ""), ""},
		{"the standby has missed solo", "standby", logOf(paired, paired), stopped(1, "primary"), "primary"},
		{"the primary has missed a takeover", "primary", logOf(paired, solo), stopped(2, "standby"), "standby"},
		{"the standby has taken over", "standby", logOf(takenOver, takenOver), stopped(1, "primary"), "standby"},
		{"an older primary is solo", "standby", logOf(solo, solo), olderVersion, "primary"},
		{"an older primary is paired", "standby", logOf(paired, paired), olderVersion, ""},
		{"the log is unreadable", "primary", fakeVoter{paired, paired, errors.New("EIO")}, stopped(1, ""), "primary"},
	} {
		t.Run(c.name, func(t *testing.T) {
			node := newCoordinator(c.self, func(context.Context, *pb.ShutdownState) (*pb.ShutdownState, error) {
				return c.other, nil
			})
			node.cfg.Voter = c.voter
			if err := request(node, time.Minute); err != nil {
				t.Fatal(err)
			}

			node.AgentStopped()
			if got := node.Result().GetMustReturn(); got != c.want {
				t.Errorf("MustReturn = %q, want %q", got, c.want)
			}
		})
	}
}
