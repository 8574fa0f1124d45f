package backupcmd

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/backup/catalog"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/testkit/k3stest"
)

func TestUndelete_PrintedCommandKeepsMomentAndFlags(t *testing.T) {
	at := time.Now().Add(-time.Hour).Truncate(time.Second)
	for _, want := range []catalog.Moment{{History: "aa-01", Revision: 7}, {History: "aa-01", Time: at}} {
		first := &undeletion{}
		cmd := first.newCommand(command.NewApp(nil, nil, nil))
		k3stest.Must(t, cmd.ParseFlags([]string{"--from", "/my backup", "--at", "1h", "--without", "pvc/a", "--yes"}))
		k3stest.Must(t, cmd.ValidateArgs([]string{"shop"}))

		line := strings.TrimPrefix(first.command(want, "clusterroles/a b"), "sudo shimctl backup undelete ")
		out, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\n' `+line).Output()
		k3stest.Must(t, err)

		next := &undeletion{}
		cmd = next.newCommand(command.NewApp(nil, nil, nil))
		k3stest.Must(t, cmd.ParseFlags(strings.Split(strings.TrimSpace(string(out)), "\n")))
		k3stest.Must(t, cmd.ValidateArgs(cmd.Flags().Args()))
		got, err := next.source.moment.Parse(time.Now())
		k3stest.Must(t, err)

		sameMoment := got.History == want.History && got.Revision == want.Revision && got.Time.Equal(want.Time)
		sameFlags := next.source.To == "/my backup" && slices.Equal(next.without, []string{"pvc/a", "clusterroles/a b"})
		if !sameMoment || !sameFlags || next.arg != "shop" || next.yes {
			t.Errorf("%s is parsed as %+v at %+v; want the first one's flags without --yes, at %+v", line, next, got, want)
		}
	}
}
