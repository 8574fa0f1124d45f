package volumescmd

import (
	"encoding/json"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
	"kineshim/volumes/restore"
)

func (s *server) expectKeys(want map[string]string) {
	s.t.Helper()
	if diff := cmp.Diff(want, s.store.Keys()); diff != "" {
		s.t.Errorf("the datastore differs (-want +got):\n%s", diff)
	}
}

func TestVolumes_BadUsageChangesNothing(t *testing.T) {
	for _, line := range []string{
		"restore --yes", "restore shop/data --server node1 --yes", "restore shop/data --to= --yes",
		"restore shop/data shop/media --to files", "restore --server node1 --to files",
		"restore shop/data --at= --yes", "restore shop/data --at soon --yes", "restore shop/data --recovery-key-file -",
		"move --yes", "move shop/data --server node2 --yes",
		"release --yes", "disable shop/data", "backups data", "backups shop/data shop/media",
	} {
		t.Run(line, func(t *testing.T) {
			s := newServer(t)
			before := s.store.Keys()

			s.run("", line).Expect(t, exitcode.Usage)
			s.expectKeys(before)
		})
	}
}

func TestList_EqualsCommandWithoutArgument(t *testing.T) {
	s := newServer(t)
	for _, flags := range []string{"", "-o json"} {
		got, want := s.run("", "list "+flags), s.run("", flags)
		got.Expect(t, exitcode.OK, "shop")
		if got != want {
			t.Errorf("volumes list %s = %+v; want %+v", flags, got, want)
		}
	}
}

func TestDisable_KeepsCatalogAndNeedsNoK3s(t *testing.T) {
	s := newServer(t)
	hostRoot = t.TempDir()
	want := s.store.Keys()
	delete(want, volumes.SettingKey)

	s.run("", "disable").Expect(t, exitcode.OK)
	s.expectKeys(want)
}

func TestRelease_RequiresItsOwnConfirmation(t *testing.T) {
	s := newServer(t)
	s.fillVolume()
	before := s.store.Keys()

	for _, answer := range []string{"", "yes\n", "replace files\n"} {
		s.run(answer, "release shop/data").Expect(t, exitcode.Failed)
	}
	s.run("", "release shop/data shop/typo --yes").Expect(t, exitcode.Failed, "stderr: shop/typo")
	s.expectKeys(before)

	s.run("skip the backup\n", "release shop/data").Expect(t, exitcode.OK)
	var entry volumes.Entry
	k3stest.Must(t, json.Unmarshal([]byte(s.store.Keys()[volumes.CatalogPrefix+s.backup.UID]), &entry))
	if got := entry.Source.Generation; got <= s.backup.Generation {
		t.Errorf("generation = %d, want more than %d", got, s.backup.Generation)
	}
}

// A silent server may still be writing to the volume that a restore would move away from it.
func TestRequireOff_AcceptsOnlyServerDeclaredOff(t *testing.T) {
	s := newServer(t)
	app := command.NewApp(nil, io.Discard, io.Discard)
	app.Timeout = time.Minute
	node, err := app.Ask(t.Context(), s.socket)
	k3stest.Must(t, err)
	defer node.Close()

	servers := []*proto.ServerForecast{{Name: "a", Node: "node1"}, {Name: "b", Node: "node2"}}
	for _, c := range []struct {
		node, off string
		want      int
	}{
		{"node2", "b", exitcode.OK},
		{"node2", "", exitcode.Unsafe},
		{"node2", "a", exitcode.Unsafe},
		{"agent", "b", exitcode.Unsafe},
	} {
		s.workloads.Store(&proto.WorkloadsReport{Servers: servers, Off: c.off})
		err := withExitCode(newSession(app, node).Restorer(restore.Extractor{}).RequireOff(t.Context(), c.node))

		got := &exitcode.Error{Code: exitcode.OK}
		hasCode := err == nil || errors.As(err, &got)
		if !hasCode || got.Code != c.want {
			t.Errorf("requireOff(%s) with %q off = %v, want exit code %d", c.node, c.off, err, c.want)
		}
	}
}
