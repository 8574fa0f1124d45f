package volumescmd

import (
	"io"
	"os"
	"regexp"
	"testing"

	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
	"kineshim/volumes/guard"
)

// admit returns why the volume's directory wouldn't be backed up.
func (s *server) admit() error {
	known := volumes.Catalog{}
	k3stest.Must(s.t, known.AddJSON([]byte(s.store.Keys()[volumes.CatalogPrefix+s.backup.UID])))
	found, err := guard.Inspect(s.host, s.backup.Path)
	k3stest.Must(s.t, err)

	_, err = known[s.backup.UID].Admit(volumes.Backup{Claim: s.backup.Claim, Source: found.Source, Files: 1})
	return err
}

func TestRemedy_KeepsFilesOfLinkedCopy(t *testing.T) {
	s := newServer(t)
	s.fillVolume()
	path, elsewhere := s.backup.Path, hostRoot+"/elsewhere"
	k3stest.Must(t, os.Rename(path, elsewhere))
	k3stest.Must(t, os.Symlink(elsewhere, path))

	s.run("", "release shop/data --yes").Expect(t, exitcode.Failed, "stderr: delete the link, and move the directory")
	k3stest.Must(t, os.Remove(path))
	k3stest.Must(t, os.Rename(elsewhere, path))

	refusal := s.admit()
	if refusal == nil {
		t.Fatal("Admit() = nil, want a refusal of the copy")
	}
	first := regexp.MustCompile(`sudo shimctl volumes (.*?) on node1`).FindStringSubmatch(refusal.Error())
	if first == nil {
		t.Fatalf("Admit() = %v, want a command for node1", refusal)
	}

	s.run("", first[1]+" --yes").Expect(t, exitcode.OK)
	k3stest.Must(t, s.admit())
	if got, err := os.ReadFile(path + "/file"); string(got) != "present" {
		t.Errorf("file = %q, %v; want %q", got, err, "present")
	}
}

func TestVolumes_ListsWhatWasSetAside(t *testing.T) {
	s := newServer(t)
	s.fillVolume()
	s.run("", "-o json").Expect(t, exitcode.OK, `"setAside": []`)

	k3stest.Must(t, guard.SetAside(s.host, s.backup.Path, io.Discard))
	aside := guard.LastAside(s.host, s.backup.Path)
	s.run("", "").Expect(t, exitcode.OK, "only copy", "rm -rf --one-file-system "+aside)
	s.run("", "-o json").Expect(t, exitcode.OK, `"path": "`+aside+`"`, `"claim": "shop/data"`)
}
