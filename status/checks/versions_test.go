package checks

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"kineshim/internal/version"
	pb "kineshim/proto"
)

// packageRefuses runs the packages' script beside a shimctl that prints the status.
func packageRefuses(t *testing.T, st *pb.StatusResponse) bool {
	t.Helper()
	script, readErr := os.ReadFile("../../deploy/packages/preinst.sh")
	compact, encodeErr := protojson.MarshalOptions{EmitUnpopulated: true}.Marshal(st)
	var status bytes.Buffer
	if err := errors.Join(readErr, encodeErr, json.Indent(&status, compact, "", "  ")); err != nil {
		t.Fatal(err)
	}

	text := strings.NewReplacer("@NAME@", "kineshim", "@PREFIX@/bin/shimctl", "shimctl",
		"/etc/kineshim", filepath.Join(t.TempDir(), "none")).Replace(string(script))
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `shimctl() { printf '%s\n' "$STATUS"; return 3; }`+"\n"+text,
		"preinst", "upgrade")
	cmd.Env = append(os.Environ(), "STATUS="+status.String())

	out, err := cmd.CombinedOutput()
	if err != nil && !bytes.Contains(out, []byte("a version before "+version.Oldest)) {
		t.Fatalf("preinst.sh: %v\n%s", err, out)
	}
	return err != nil
}

func TestRequireRecentVersions_AgreesWithPackages(t *testing.T) {
	for name, c := range map[string]struct {
		member  *pb.NodeStatus
		refused bool
	}{
		"the oldest release":      {&pb.NodeStatus{Reachable: true, Version: version.Oldest, Level: 3}, false},
		"this version":            {&pb.NodeStatus{Reachable: true, Version: version.Version, Level: 3}, false},
		"a later release":         {&pb.NodeStatus{Reachable: true, Version: "0.10.0", Level: 3}, false},
		"no report yet":           {&pb.NodeStatus{Reachable: true}, false},
		"stopped":                 {&pb.NodeStatus{Version: "0.6.0", Level: 3}, false},
		"too old":                 {&pb.NodeStatus{Reachable: true, Version: "0.6.0", Level: 3}, true},
		"before the oldest's tag": {&pb.NodeStatus{Reachable: true, Version: version.Oldest + "-dev", Level: 3}, true},
		"a commit":                {&pb.NodeStatus{Reachable: true, State: &pb.NodeState{Version: "0c863f4"}}, true},
		"a level, but no version": {&pb.NodeStatus{Reachable: true, Level: 1}, true},
	} {
		self := &pb.NodeStatus{Name: "node1", Self: true, Reachable: true, Version: version.Oldest, Level: 3}
		st := &pb.StatusResponse{Nodes: []*pb.NodeStatus{self, c.member}}

		if err := RequireRecentVersions(st); (err != nil) != c.refused {
			t.Errorf("%s: RequireRecentVersions() = %v; want refused = %t", name, err, c.refused)
		}
		if got := packageRefuses(t, st); got != c.refused {
			t.Errorf("%s: the package refuses = %t; want %t", name, got, c.refused)
		}
	}
}
