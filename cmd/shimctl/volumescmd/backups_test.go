package volumescmd

import (
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"kineshim/backup/catalog"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
	"kineshim/volumes/restore"
)

func TestBackups_ListsTimesThatSelectThem(t *testing.T) {
	s := newServer(t)
	app := command.NewApp(nil, io.Discard, io.Discard)
	app.Timeout = time.Minute
	node, err := app.Ask(t.Context(), s.socket)
	k3stest.Must(t, err)
	defer node.Close()
	session := newSession(app, node)

	now := time.Now().Truncate(time.Second)
	stored := []volumes.Backup{
		{ID: "b3", Claim: s.backup.Claim, Time: now},
		{ID: "b4", Claim: volumes.Claim{Namespace: "shop", Name: "wiki", UID: "uid2"}, Time: now},
		{ID: "b2", Claim: s.backup.Claim, Time: now.Add(-time.Second)},
		{ID: "b1", Claim: volumes.Claim{Namespace: "shop", Name: "data", UID: "uid0"}, Time: now.Add(-time.Hour)},
	}
	rows, err := session.backupRows(t.Context(), stored, nil)
	k3stest.Must(t, err)
	var table strings.Builder
	k3stest.Must(t, writeBackups(&table, rows))

	lines := strings.Split(table.String(), "\n")[1:]
	gap := regexp.MustCompile(`  +`)
	for i, want := range []claimState{claimRecreated, claimCurrent, claimCurrent, claimDeleted} {
		cells := gap.Split(lines[i], -1)
		at, err := catalog.ParseTime(cells[1], now)
		k3stest.Must(t, err)

		chosen, err := restore.Choose(stored, cells[0], s.backup.UID, at)
		if err != nil || chosen.ID != rows[i].Snapshot || rows[i].ClaimState != want {
			t.Errorf("%q selects %q, %v; want that backup, of a %s claim", lines[i], chosen.ID, err, want)
		}
	}

	for ref, want := range map[string]int{"shop/data": 3, "shop/wiki": 1, "shop/typo": 0} {
		rows, err := session.backupRows(t.Context(), stored, []string{ref})
		if len(rows) != want || (err != nil) != (want == 0) {
			t.Errorf("backupRows(%s) = %v, %v; want %d rows, or an error instead of none", ref, rows, err, want)
		}
	}
}
