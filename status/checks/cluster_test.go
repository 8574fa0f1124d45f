package checks

import (
	"strings"
	"testing"

	pb "kineshim/proto"
	"kineshim/status/words"
)

func TestOwnExclusion_RefersOnlyToAServerThatIsAMember(t *testing.T) {
	for otherVoid, refers := range map[string]bool{"": true, "restored": false} {
		r := collect(&pb.StatusResponse{Node: "a", Nodes: []*pb.NodeStatus{
			{Name: "a", Role: "data", Self: true, Reachable: true, State: &pb.NodeState{Void: "restored"}},
			{Name: "b", Role: "data", Reachable: true, State: &pb.NodeState{Void: otherVoid}},
		}})
		text := words.Headline(r) + strings.Join(r.Do(), "\n")
		if strings.Contains(text, "status on b") != refers ||
			strings.Contains(text, "on b: shimctl node replace") != refers ||
			strings.Count(text, "serve --alone --force") != 1 {
			t.Errorf("b is void for %q: %s", otherVoid, text)
		}
	}
}
