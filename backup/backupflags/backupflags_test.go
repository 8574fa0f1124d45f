package backupflags

import (
	"os"
	"path/filepath"
	"testing"

	"kineshim/internal/config"
)

func TestReadFile_OnlyFlagsNameFilesOnDisk(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "shadow")
	if err := os.WriteFile(secret, []byte("root's"), 0o600); err != nil {
		t.Fatal(err)
	}
	var d Destination
	if got, err := d.ReadFile(secret); err == nil {
		t.Errorf("read %q, which only the node names", got)
	}
	d.NodeFiles = map[string][]byte{secret: []byte("the node's")}
	if got, _ := d.ReadFile(secret); string(got) != "the node's" {
		t.Errorf("read %q", got)
	}
	d.CredentialsFile = secret
	if got, _ := d.ReadFile(secret); string(got) != "root's" {
		t.Errorf("read %q", got)
	}
}

func TestOver_KeepsCredentialsOnlyForTheSameDestination(t *testing.T) {
	old := config.Backup{To: "s3://a/b", CredentialsFile: "/s3", Endpoint: "https://s3.example.net", VerifyAt: "01:00"}
	for to, want := range map[string]config.Backup{
		"": old, "s3://a/b/": old, "/mnt/nas": {To: "/mnt/nas", VerifyAt: "01:00"},
	} {
		d := Destination{To: to}
		if got, err := d.Over(old); got != want || err != nil {
			t.Errorf("%q: %+v, %v", to, got, err)
		}
	}
	d := Destination{To: "sftp://backup@nas/x"}
	if _, err := d.Over(old); err == nil {
		t.Error("another server gets the old credentials")
	}
}
