package volumescmd

import (
	"context"
	"io"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"kineshim/backup/catalog"
	"kineshim/backup/envelope"
	"kineshim/backup/store"
	"kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
	"kineshim/testkit/k3stest"
	"kineshim/testkit/testenv"
	"kineshim/volumes"
	"kineshim/volumes/local"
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
		{ID: "b4", Namespace: "shop", Name: "wiki", UID: "uid2", Time: now},
		{ID: "b2", Claim: s.backup.Claim, Time: now.Add(-time.Second)},
		{ID: "b1", Namespace: "shop", Name: "data", UID: "uid0", Time: now.Add(-time.Hour)},
	}
	rows, err := session.BackupRows(t.Context(), stored, nil)
	k3stest.Must(t, err)
	var table strings.Builder
	k3stest.Must(t, writeBackups(&table, rows))

	lines := strings.Split(table.String(), "\n")[1:]
	gap := regexp.MustCompile(`  +`)
	states := []local.ClaimState{local.ClaimRecreated, local.ClaimCurrent, local.ClaimCurrent, local.ClaimDeleted}
	for i, want := range states {
		cells := gap.Split(lines[i], -1)
		at, err := catalog.ParseTime(cells[1], now)
		k3stest.Must(t, err)

		chosen, err := restore.Choose(stored, cells[0], s.backup.UID, at)
		if err != nil || chosen.ID != rows[i].Snapshot || rows[i].ClaimState != want {
			t.Errorf("%q selects %q, %v; want that backup, of a %s claim", lines[i], chosen.ID, err, want)
		}
	}

	for ref, want := range map[string]int{"shop/data": 3, "shop/wiki": 1, "shop/typo": 0} {
		rows, err := session.BackupRows(t.Context(), stored, []string{ref})
		if len(rows) != want || (err != nil) != (want == 0) {
			t.Errorf("backupRows(%s) = %v, %v; want %d rows, or an error instead of none", ref, rows, err, want)
		}
	}
}

// noSettings is a daemon without a backup destination.
type noSettings struct {
	proto.UnimplementedSettingsControlServer
}

func (noSettings) Get(context.Context, *proto.GetSettingsRequest) (*proto.GetSettingsResponse, error) {
	return &proto.GetSettingsResponse{}, nil
}

func TestBackups_ListsRepositoryUntilResticForgets(t *testing.T) {
	testenv.Long(t, "long-test")
	program := testenv.Program(t, "restic")
	s := newServer(t)
	s.fillVolume()
	s.socket = clitest.Serve(t, &clitest.FakeNode{OnStatus: s.status}, s.store.Register,
		func(g *grpc.Server) { proto.RegisterSettingsControlServer(g, noSettings{}) })

	recoveryKey, key, err := envelope.Generate()
	k3stest.Must(t, err)
	s.write("key", recoveryKey)
	s.write("nas/"+store.Marker, "{}")
	restic := func(args ...string) {
		cmd := exec.CommandContext(t.Context(), program, append(args, "--no-cache", "-r", hostRoot+"/nas/volumes/c1")...)
		cmd.Env = []string{"RESTIC_PASSWORD=" + key.VolumesPassword()}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("restic %v: %v\n%s", args, err, out)
		}
	}

	restic("init")
	for _, name := range []string{"data", "wiki"} {
		tags, err := volumes.Backup{Namespace: "shop", Name: name, UID: name}.Tags()
		k3stest.Must(t, err)
		restic("backup", "--tag", strings.Join(tags, ","), s.backup.Path)
	}

	list := "backups --from " + hostRoot + "/nas --recovery-key-file " + hostRoot + "/key"
	table := s.run("", list+" shop/wiki")
	table.Expect(t, exitcode.OK, claimNotes[local.ClaimDeleted])

	restic("forget", regexp.MustCompile(`[0-9a-f]{8}`).FindString(table.Stdout))
	s.run("", list+" shop/wiki").Expect(t, exitcode.Failed, "stderr: no backup")
	s.run("", list+" -o json").Expect(t, exitcode.OK, `"name": "data"`, `"claimState": "recreated"`)
}
