package transfercmd

import (
	"maps"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
	"kineshim/workloads/identity"
)

// The primary's answer is lost, so only the upload itself can keep the switches.
func TestUpload_KeepsSwitchesButNotTheIdentity(t *testing.T) {
	lost := func() (*proto.RestoreResponse, error) { return nil, status.Error(codes.Unavailable, "lost") }

	// Each of switchKeys has two bits, from the right: whether it was on, and whether the source has it.
	for _, bits := range []int{0, 0b01_01_01_01, 0b10_10_10_10, 0b11_11_11_11, 0b01_11_01, 0b01_00_11, 0b10_01_01} {
		var live FakeDatastore
		keys, wantAdvice := []string{"/bootstrap/1", systemNamespace}, false
		want := map[string]string{}
		for i, key := range switchKeys {
			wasOn, inSource := bits>>(2*i)&1 != 0, bits>>(2*i)&2 != 0
			if wasOn {
				live.Set(key, "live")
			}
			switch {
			case inSource:
				keys = append(keys, key)
			case key == identity.Key:
				wantAdvice = wasOn
			case wasOn:
				want[key] = "live"
			}
		}
		for _, key := range keys {
			want[key] = key
		}

		n := takingNode{restoreControl: &restoreControl{answer: lost, after: -1}}
		r := shimctl.Invoke(t, []string{serveRestore(t, n.restoreControl, live.Register)}, "",
			"import", "--replace", "--yes", "--incomplete", stateDB(t, keys...))

		got := map[string]string{}
		for _, kv := range n.keys() {
			got[string(kv.Key)] = string(kv.Value)
		}
		advice := strings.Contains(r.Stdout, "sudo shimctl workloads enable\n")
		if !maps.Equal(got, want) || advice != wantAdvice {
			t.Fatalf("case %06b: uploaded %v, advice %t; want %v, %t", bits, got, advice, want, wantAdvice)
		}
	}
}

func TestUpload_UnreadableDataDoesNotBlock(t *testing.T) {
	var live FakeDatastore
	live.FailReads(100)
	socket := serveRestore(t, &restoreControl{answer: restored, after: -1}, live.Register)
	path := SnapshotFile(t, SnapshotOf(t, 2, false))

	r := shimctl.Invoke(t, []string{socket}, "", "snapshot", "restore", "--replace", "--yes", path)
	r.Expect(t, exitcode.OK, "Restored:", "sudo shimctl backup setup --volumes")
}
