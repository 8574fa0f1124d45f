package failovercmd

import (
	"context"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"kineshim/backup/backupflags"
	"kineshim/backup/catalog"
	"kineshim/backup/envelope"
	"kineshim/cmd/shimctl/backupcmd"
	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/config"
	"kineshim/proto"
)

// backupSettings names a backup in a directory.
type backupSettings struct {
	proto.UnimplementedSettingsControlServer
	dir, key string
}

func (s backupSettings) Get(context.Context, *proto.GetSettingsRequest) (*proto.GetSettingsResponse, error) {
	return &proto.GetSettingsResponse{
		Yaml:  []byte("backup:\n  to: " + s.dir + "\nbackup_key_file: /key\n"),
		Files: map[string][]byte{"/key": []byte(s.key)},
	}, nil
}

// noUploader waits, as a node does while the datastore is unavailable.
type noUploader struct {
	proto.UnimplementedBackupControlServer
}

func (noUploader) Run(_ *proto.RunBackupRequest, out grpc.ServerStreamingServer[proto.BackupProgress]) error {
	<-out.Context().Done()
	return out.Context().Err()
}

// serveWithBackup serves an orphaned standby, whose backup is ahead of it by that much.
func serveWithBackup(t *testing.T, ahead time.Duration) (sockets []string, _ catalog.History) {
	text, key, err := envelope.Generate()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	backup, err := new(backupflags.Destination).Open(t.Context(), config.Backup{To: dir}, key)
	if err != nil {
		t.Fatal(err)
	}
	defer backup.Store.Close()
	if err := backup.PutMarker(t.Context()); err != nil {
		t.Fatal(err)
	}

	st := Orphaned()
	st.ClusterId, st.Backup = "aa", &proto.BackupStatus{Destination: dir}
	e := catalog.Entry{History: catalog.HistoryOf(st.ClusterId, 1), Kind: catalog.Snapshot, Time: time.Now(), Through: 1}
	if _, err := backup.Put(t.Context(), e, "", func(io.Writer) error { return nil }); err != nil {
		t.Fatal(err)
	}

	preview := losing()
	preview.NewestUnixMilli = e.Time.Add(-ahead).UnixMilli()
	node := orphan(preview)
	node.OnStatus = Always(st)
	return []string{Serve(t, node, func(s *grpc.Server) {
		proto.RegisterSettingsControlServer(s, backupSettings{dir: dir, key: string(text)})
		proto.RegisterBackupControlServer(s, noUploader{})
	})}, e.History
}

func TestForcePromote_RepeatsRestoreSteps(t *testing.T) {
	sockets, history := serveWithBackup(t, time.Minute)
	r := shimctl.Invoke(t, sockets, "promote b\n", "promote", "b", "--force")
	r.Expect(t, exitcode.OK)

	steps := regexp.MustCompile(`systemctl stop k3s.*\n.*backup restore --history ` + string(history) +
		`\n.*systemctl start k3s\s+.*before you restore volumes`)
	before, after, _ := strings.Cut(r.Stdout, "b is now the primary")
	if !steps.MatchString(before) || !steps.MatchString(after) {
		t.Errorf("want the steps before and after the promotion:\n%s", r.Stdout)
	}
}

func TestForcePromote_AdvisesNoRestoreOfOlderBackup(t *testing.T) {
	sockets, _ := serveWithBackup(t, -time.Minute)
	r := shimctl.Invoke(t, sockets, "promote b\n", "promote", "b", "--force")
	r.Expect(t, exitcode.OK, "this server has all of them")
	if strings.Contains(r.Stdout, "restore") {
		t.Error(r.Stdout)
	}
}

func TestBackupList_ExplainsOutage(t *testing.T) {
	sockets, history := serveWithBackup(t, time.Minute)
	ShimctlWith(backupcmd.NewBackup).Invoke(t, sockets, "", "backup", "list").Expect(t, exitcode.OK,
		string(history), "stderr: the datastore is unavailable, so the backup may lack")
}
