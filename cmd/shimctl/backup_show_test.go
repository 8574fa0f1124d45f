package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/backuptest"
	"kineshim/backup/catalog"
	"kineshim/backup/envelope"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/config"
	"kineshim/kineshim/snapshot"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
	"kineshim/volumes/restore"
)

// storeBackup writes a backup of the keys, and returns the arguments that show its namespace shop.
func storeBackup(t *testing.T, keys map[string]string) []string {
	dir, keyFile := filepath.Join(t.TempDir(), "my backup"), filepath.Join(t.TempDir(), "key")
	key, _, err := envelope.Generate()
	k3stest.Must(t, err)
	k3stest.Must(t, os.WriteFile(keyFile, []byte(key), 0o600))
	k3stest.Must(t, os.Mkdir(dir, 0o700))
	a, err := archive.FromConfig(t.Context(), config.Backup{To: dir}, keyFile, t.TempDir())
	k3stest.Must(t, err)
	defer a.Store.Close()
	k3stest.Must(t, a.PutMarker(t.Context()))

	data, taken := backuptest.NewData(1, 1), time.Now().Add(-time.Hour)
	var revision int64
	for key, value := range keys {
		revision = data.Commit(snapshot.Row{Key: key, Value: []byte(value)})
	}
	e := catalog.Entry{History: catalog.HistoryOf("aa", 1), Kind: catalog.Snapshot, Time: taken, Through: revision}
	content := data.Content(revision, taken)
	_, err = a.Put(t.Context(), e, "", func(w io.Writer) error { return content.Write(t.Context(), w) })
	k3stest.Must(t, err)
	return []string{"backup", "show", "--namespace", "shop", "--from", dir, "--recovery-key-file", keyFile}
}

// shopWithClaims returns the keys of a namespace with a Deployment. A claim's UID is its name.
func shopWithClaims(metadataByName map[string]string) map[string]string {
	keys := map[string]string{
		"/registry/namespaces/shop":      `{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}`,
		"/registry/deployments/shop/web": `{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}}`,
	}
	for name, more := range metadataByName {
		keys["/registry/persistentvolumeclaims/shop/"+name] = fmt.Sprintf(`{"apiVersion": "v1",
			"kind": "PersistentVolumeClaim", "metadata": {"namespace": "shop", "name": %q, "uid": %[1]q%s}}`, name, more)
	}
	return keys
}

// printedArgs returns the arguments that a shell passes for the only step with this command of shimctl.
func printedArgs(t *testing.T, notes, subcommand string) []string {
	t.Helper()
	lines := regexp.MustCompile(`(?m)^  sudo shimctl (`+subcommand+` [^|\n]*)`).FindAllStringSubmatch(notes, -1)
	if len(lines) != 1 {
		t.Fatalf("want one step with %q in:\n%s", subcommand, notes)
	}
	out, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\n' `+lines[0][1]).Output()
	k3stest.Must(t, err)
	return strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
}

func TestBackupShow_StepsRestoreFilesOfThatMoment(t *testing.T) {
	backup := func(name, uid string, ago time.Duration) volumes.Backup {
		return volumes.Backup{ID: fmt.Sprint(uid, ago), Namespace: "shop", Name: name, UID: uid, Server: "node2",
			Time: time.Now().Add(-ago)}
	}
	wanted := []volumes.Backup{backup("data", "data", 3*time.Hour), backup("db-0", "db-0", 2*time.Hour)}
	all := append([]volumes.Backup{
		backup("data", "data", 4*time.Hour), backup("data", "data", 30*time.Minute), backup("data", "new", time.Minute),
	}, wanted...)

	keys := shopWithClaims(map[string]string{
		"data": "", "db-0": `, "ownerReferences": [{"kind": "StatefulSet", "name": "db", "controller": true}]`,
	})
	for _, b := range wanted {
		entry, err := json.Marshal(b.Entry())
		k3stest.Must(t, err)
		keys[volumes.CatalogPrefix+b.UID] = string(entry)
	}
	shown := shimctl.Invoke(t, nil, "", storeBackup(t, keys)...)
	shown.Expect(t, exitcode.OK, "stderr: shop/data: its files were backed up at "+catalog.Format(wanted[0].Time),
		"stderr: annotate -n shop pvc/data volume.kubernetes.io/selected-node=node2", "stderr: # on node2")
	t.Log(shown.Stderr)

	first := shimctl.Invoke(t, nil, "", printedArgs(t, shown.Stderr, "backup show")...)
	first.Expect(t, exitcode.OK, "kind: Namespace", "name: data", "name: db-0")
	if strings.Contains(first.Stdout, "Deployment") {
		t.Errorf("the first step starts the application:\n%s", first.Stdout)
	}

	cmd, args, err := newRoot(command.NewApp(nil, nil, nil)).Find(printedArgs(t, shown.Stderr, "volumes restore"))
	k3stest.Must(t, err)
	k3stest.Must(t, cmd.ParseFlags(args))
	refs := cmd.Flags().Args()
	k3stest.Must(t, cmd.ValidateArgs(refs))
	if from := cmd.Flag("from").Value.String(); len(refs) != len(wanted) || filepath.Base(from) != "my backup" {
		t.Fatalf("the restore takes %q from %q; want both claims, from the destination that was shown", refs, from)
	}

	at, err := catalog.ParseTime(cmd.Flag("at").Value.String(), time.Now())
	k3stest.Must(t, err)
	for i, ref := range refs {
		if got, err := restore.Choose(all, ref, "new", at); got.ID != wanted[i].ID {
			t.Errorf("the restore of %s chooses %q, %v; want %q", ref, got.ID, err, wanted[i].ID)
		}
	}
}

func TestBackupShow_SaysWhyClaimHasNoBackup(t *testing.T) {
	for _, c := range []struct {
		metadata, entry string
		enabled         bool
		want            string
	}{
		{want: "volumes weren't backed up at that time"},
		{enabled: true, want: "its files had no backup at that time"},
		{enabled: true, metadata: `, "annotations": {"kineshim/backup": "off"}`, want: "it was excluded"},
		{enabled: true, entry: `{"uid": "data", "unusedAt": "2026-01-01T00:00:00Z"}`, want: "it had no files"},
		{enabled: true, entry: "{", want: "it is unknown"},
	} {
		keys := shopWithClaims(map[string]string{"data": c.metadata})
		if c.enabled {
			keys[volumes.SettingKey] = "2026-01-01T00:00:00Z"
		}
		if c.entry != "" {
			keys[volumes.CatalogPrefix+"data"] = c.entry
		}

		r := shimctl.Invoke(t, nil, "", storeBackup(t, keys)...)
		r.Expect(t, exitcode.OK, "stderr: claim shop/data: "+c.want)
		if strings.Contains(r.Stderr, "volumes restore") || strings.Contains(r.Stdout, "unusedAt") {
			t.Errorf("%q: it advises a restore, or prints the catalog:\n%s%s", c.want, r.Stdout, r.Stderr)
		}
	}
}
