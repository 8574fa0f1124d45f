package transfercmd

import (
	"strings"
	"testing"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/k3s/k3sdata"
)

func TestReplace_WarnsOfRunningK3sBeforeAsking(t *testing.T) {
	file := SnapshotFile(t, EtcdSnapshotOf(t))
	for _, args := range [][]string{
		{"snapshot", "restore", file, "--replace"},
		{"import", file, "--replace", "--incomplete"},
	} {
		data := new(FakeDatastore)
		sockets := []string{Serve(t, &FakeNode{OnStatus: Always(Paired())}, data.Register)}

		stopped := shimctl.Invoke(t, sockets, "no\n", args...)
		stopped.Expect(t, exitcode.Failed, ReplacePhrase)
		if strings.Contains(stopped.Stdout, "systemctl stop k3s") {
			t.Errorf("%v warns although k3s is stopped:\n%s", args, stopped.Stdout)
		}

		data.Set(k3sdata.APIServerKey("192.0.2.1"), "endpoints")
		shimctl.Invoke(t, sockets, "no\n", args...).Expect(t, exitcode.Failed,
			"k3s IS RUNNING on 192.0.2.1", "sudo systemctl stop k3s", ReplacePhrase)

		data.FailReads(1)
		shimctl.Invoke(t, sockets, "no\n", args...).Expect(t, exitcode.Failed,
			"can't check whether k3s is running", ReplacePhrase)
	}
}
