package datanode

import "testing"

func TestNode_StartsNoTaskAfterStop(t *testing.T) {
	n := &Node{stopped: make(chan struct{})}
	n.Stop()

	n.Go(func() { t.Error("a task runs that Stop has not waited for") })
	n.tasks.Wait()
}
