package main

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/proto"
)

func TestPauseAndResume(t *testing.T) {
	var asked []bool
	c := &control{status: always(paired()), paused: func(r *proto.SetPausedRequest) error {
		asked = append(asked, r.Paused)
		if r.Operator == "" {
			return status.Error(codes.InvalidArgument, "nobody asks")
		}
		return nil
	}}
	s := []string{serve(t, c)}
	invoke(t, s, "", "pause").expect(t, exitFine, "paused", "shimctl resume")
	invoke(t, s, "", "resume").expect(t, exitFine, "no longer paused")
	if len(asked) != 2 || !asked[0] || asked[1] {
		t.Errorf("asked for %v", asked)
	}
	c.paused = func(*proto.SetPausedRequest) error { return status.Error(codes.Unavailable, "no majority") }
	invoke(t, s, "", "pause").expect(t, exitFailed, "stderr: no majority")
}
