package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"kineshim/proto"
)

// Verify scrubs both copies, as shimctl verify does, and returns an error unless both are intact.
func (c *Cluster) Verify(ctx context.Context) error {
	control, err := c.Control(A)
	if err != nil {
		return err
	}
	stream, err := control.Verify(ctx, &proto.VerifyRequest{})
	for intact := 0; err == nil; {
		var r *proto.VerifyResponse
		switch r, err = stream.Recv(); {
		case errors.Is(err, io.EOF) && intact == len(DataNodes):
			return nil
		case r.GetResult() == proto.VerifyIntact:
			intact++
		case r.GetResult() != "":
			return fmt.Errorf("the data on %s is %s: %s", r.Node, r.Result, r.Reason)
		}
	}
	return fmt.Errorf("verify: %w", err)
}

// NoDamageFound returns an error if a node has ever logged that its data is damaged. In a test that
// damages nothing, that is a false verdict.
//
// It matches the log's message, because a condition shows only the present, and releases before
// 0.4.0 have none. The tests in diskfaults check that it recognizes real damage.
func (c *Cluster) NoDamageFound() error {
	for _, node := range DataNodes {
		log, _ := os.ReadFile(c.LogPath(node)) // a node that never ran has found nothing
		for line := range bytes.Lines(log) {
			if bytes.Contains(line, []byte("this node's data is damaged")) {
				return fmt.Errorf("a false verdict on %s: %s", node, line)
			}
		}
	}
	return nil
}
